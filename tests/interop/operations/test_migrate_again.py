"""`ironkeeper migrate` on hosts whose files others change, and that an earlier release migrated."""

import shutil
from dataclasses import replace

import pytest

from harness import releases, zk
from harness.java_hosts import APACHE, DROP_IN, LAYOUTS, MAIN, SAVED, START, Layout

pytestmark = [
    pytest.mark.usefixtures("only_ours"),
    pytest.mark.timeout(900),
    pytest.mark.parametrize("size", [1], indirect=True),
    pytest.mark.long,
]
REFUSED = 3
RESTORE = f"sed -i --follow-symlinks '/ironkeeper migrate/d' {START}"
OWN_SCRIPT = "User=zookeeper\nExecStart=/bin/sh /srv/own"


@pytest.fixture
def release(program_alone):
    return program_alone


def serving(host, own_arguments="start-foreground", before="true", **options):
    host.install(**options)
    host.machine.write("/srv/own", f"exec {START} {own_arguments}\n")
    host.machine.run(before)
    return restarted(host, "java")


def restarted(host, program):
    host.start()
    host.wait(program)
    return host


def migrate_with(version, host, lab):
    shutil.copy(releases.binary(releases.COMMITS[version]), lab.directory / "shared/old")
    host.machine.run("/mnt/old migrate --allow-downtime")
    host.machine.run("/root/unpacked/ironkeeper install /opt/ironkeeper")
    restarted(host, "ironkeeper")


def test_a_missing_forwarder_is_reported_until_it_is_back(new_host):
    host = serving(
        new_host(Layout(APACHE, OWN_SCRIPT)),
        settings="dataDir=/opt/java-1.0/data\nadmin.enableServer=true",
    )
    run = host.machine.run

    def reports():
        commands = [f"/opt/ironkeeper/bin/ironkeeper {it}" for it in ("status", "check")]
        commands.append("curl -s localhost:8080/overview")
        return {"Forwarder missing: /opt/java/bin/zkServer.sh" in run(it) for it in commands}

    host.migrate()
    assert reports() == {False}
    run(f"cd /opt; cp -a java-1.0 java-2.0; ln -sfn java-2.0 java; {RESTORE}")
    zk.wait_for("the alert", lambda: reports() == {True}, 60, 1)
    run(run("/opt/ironkeeper/bin/zkServer.sh status").split("'")[1])
    zk.wait_for("the end of the alert", lambda: reports() == {False}, 60, 1)
    restarted(host, "ironkeeper")


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_edits_outlast_the_return_of_java(new_host, is_upgraded):
    flags = "-Dedited=1 -Ddeleted=1 -Dupgraded=1"
    host = serving(new_host(Layout(APACHE, OWN_SCRIPT)), flags=flags, version="3.8.0")
    run = host.machine.run
    host.migrate()
    run(f"""sed -i '/deleted/d; /fips/d; /create2/d; s/edited=1/edited=2/' {SAVED}
        printf '# Reason\\n-Dadded=1\\n' >> {SAVED}
        chown root:zookeeper {SAVED}; chmod 440 {SAVED}""")
    edited = run(f"sort {SAVED}")
    for version in (2, 3) if is_upgraded else (1,):
        run(f"{RESTORE}; sed -i --follow-symlinks s/upgraded=./upgraded={version}/ {START}")
        restarted(host, "java")
        assert "Downtime" in host.migrate("", REFUSED)
        host.migrate()
        host.wait("ironkeeper")
        assert run(f"sort {SAVED}") == edited.replace("upgraded=1", f"upgraded={version}")
    assert run(f"stat -c %U:%a {SAVED}") == "root:440\n"
    assert "Java may lose transactions" in host.roll_back(code=REFUSED)
    run("systemctl stop zookeeper")
    assert "-Dadded, -Ddeleted, -Dedited" in host.roll_back(code=1)


def test_a_start_by_hand_does_not_replace_the_unit(new_host):
    host = serving(new_host(LAYOUTS["forking"]))
    run = host.machine.run
    host.migrate()
    run(f"{RESTORE}; systemctl stop zookeeper; cd /opt/java; runuser -u zookeeper {START} start")
    host.wait("java")
    host.migrate()
    assert host.wait("ironkeeper") == int(run("systemctl show -P MainPID zookeeper"))
    run(f"{RESTORE}; systemctl stop zookeeper; cd /opt/java; {START} start")
    zk.wait_for("Java as root", host.mode, 120, 0.3)
    assert "Java runs outside its unit" in host.migrate(code=REFUSED)
    run(f"test -e {DROP_IN}")


def test_a_rollback_refuses_a_server_that_root_has_started(new_host):
    host = new_host(LAYOUTS["script"])
    run = host.machine.run
    serving(host).migrate()
    run(f"{START} restart")
    zk.wait_for("IronKeeper as root", host.mode, 120, 0.3)
    run("/opt/ironkeeper/bin/zkCli.sh create /by-root")
    assert "started as root" in host.migrate("--rollback --allow-downtime --dry-run", REFUSED)
    (remedy,) = [line for line in host.roll_back(REFUSED).splitlines() if "chown" in line]
    assert host.mode()
    run(f"{START} stop; {remedy}")
    restarted(host, "ironkeeper").roll_back()
    host.wait("java")
    run("/opt/ironkeeper/bin/zkCli.sh get /by-root")


def test_a_server_does_not_need_javas_scripts(new_host):
    host = new_host(LAYOUTS["simple"])
    host.machine.run("echo -Dzookeeper.snapCount=777 > /opt/java/conf/arguments")
    serving(host, flags="@$home/conf/arguments").migrate()
    host.machine.run("rm -r /opt/java/bin")
    host.set_options("-Dzookeeper.4lw.commands.whitelist=ruok")
    restarted(host, "ironkeeper")
    assert "imok" in host.machine.run("/opt/ironkeeper/bin/ironkeeper 4lw 127.0.0.1 2181 ruok")


def test_a_property_that_moves_into_the_script_is_saved(new_host):
    host = new_host(Layout(APACHE, OWN_SCRIPT))
    host.set_options("-Dmoved=1")
    serving(host).migrate()
    host.set_options("")
    host.install(flags="-Dmoved=1")
    restarted(host, "java").migrate()
    assert "-Dmoved=1" in host.machine.run(f"cat {SAVED}")


def test_a_unit_can_be_rewritten(new_host):
    host = serving(new_host(LAYOUTS["simple"]))
    host.migrate()
    for layout in LAYOUTS["forking"], LAYOUTS["simple"], Layout(APACHE, OWN_SCRIPT):
        host.layout = layout
        host.install()
        assert "has changed, but the server keeps" in restarted(host, "ironkeeper").migrate("")
        restarted(host, "ironkeeper")
    later = DROP_IN.replace("zz-", "zzz-")
    host.machine.write(later, f"[Service]\nExecStart=\nExecStart={START} start-foreground")
    host.machine.run(f"{RESTORE}; systemctl daemon-reload")
    restarted(host, "java").migrate()
    host.wait("ironkeeper")


def test_a_drop_in_is_restored_but_keeps_its_edits(new_host):
    host = serving(new_host(LAYOUTS["simple"]))
    run = host.machine.run
    host.migrate()
    original = run(f"cat {DROP_IN}; rm {DROP_IN}; systemctl daemon-reload")
    host.migrate("")
    run(f"echo Nice=1 >> {DROP_IN}; systemctl daemon-reload")
    host.migrate("")
    assert run(f"cat {DROP_IN}") == f"{original}Nice=1\n"


@pytest.mark.parametrize("version", ["0.4.0", "0.5.0"])
def test_an_upgraded_unit_does_not_depend_on_javas_files(new_host, lab, version):
    host = serving(new_host(LAYOUTS["forking"]))
    migrate_with(version, host, lab)
    pid = host.wait("ironkeeper")
    host.migrate("")
    assert host.wait("ironkeeper") == pid
    host.machine.run(RESTORE)
    restarted(host, "ironkeeper").roll_back()
    restarted(host, "java")


@pytest.mark.parametrize("version", ["0.4.0", "0.5.0"])
def test_debians_service_stops_after_an_upgrade_and_a_rollback(debian_host, lab, version):
    host = restarted(debian_host, "java")
    migrate_with(version, host, lab)
    host.roll_back()
    host.machine.run("systemctl stop zookeeper")
    assert not host.mode()


@pytest.mark.parametrize("layout", ["forking", "kafka", "pulsar", "sh"])
def test_a_unit_serves_after_a_downgrade_to_the_last_release(new_host, lab, layout):
    with_sh = Layout(APACHE, f"User=zookeeper\nExecStart=/bin/sh {START} start-foreground")
    host = serving(new_host(LAYOUTS.get(layout, with_sh)))
    host.migrate()
    shutil.copy(releases.binary(releases.LAST), lab.directory / "shared/old")
    host.machine.run("/mnt/old install /opt/ironkeeper")
    host.start()
    host.machine.run(f"cmp /mnt/old /proc/{host.wait('ironkeeper')}/exe")
    host.machine.run("/root/unpacked/ironkeeper install /opt/ironkeeper")
    host.roll_back()
    restarted(host, "java")


def test_debians_packages_are_not_held_for_another_server(debian_host):
    host = debian_host
    host.machine.run("systemctl stop zookeeper; chown zookeeper /opt/java/{conf,logs,data}")
    host.layout = LAYOUTS["simple"]
    assert "apt-mark" not in serving(host).migrate()
    assert "zookeeper" not in host.machine.run("apt-mark showhold")


def test_a_unit_migrates_although_its_script_is_read_only(new_host):
    mount = "mount --bind -o ro /opt/java/bin /opt/java/bin"
    host = serving(new_host(LAYOUTS["forking"]), before=mount)
    host.migrate()
    restarted(host, "ironkeeper").roll_back()
    host.wait("java")


def test_a_script_that_changes_the_user_stays(new_host):
    switch = '[ $UID != 0 ] || exec runuser -u zookeeper -- $0 "$@"'
    host = new_host(Layout(APACHE, f"ExecStart={START} start-foreground"))
    serving(host, before=f"sed -i --follow-symlinks '1a {switch}' {START}").migrate()
    restarted(host, "ironkeeper")


@pytest.mark.parametrize("command", ["zookeeper", "configuration-store"])
def test_pulsars_forwarder_finds_the_configuration(new_host, command):
    name = "other.conf" if command == "zookeeper" else "global_zookeeper.conf"
    host = new_host(replace(LAYOUTS["pulsar"], service=OWN_SCRIPT, config=f"/opt/java/conf/{name}"))
    serving(host, command, f"echo PULSAR_ZK_CONF=conf/other.conf > {host.layout.environment}")
    host.migrate()
    restarted(host, "ironkeeper")


def test_a_shell_that_runs_java_gets_a_drop_in_to_paste(new_host):
    service = f'User=zookeeper\nExecStart=/bin/sh -c "@JAVA@ $JVMFLAGS {MAIN} conf/zoo.cfg"'
    service += "\nEnvironment=JVMFLAGS=-Dzookeeper.snapCount=777"
    host = serving(new_host(Layout("", service)))
    assert "Changed so far" not in host.migrate("--allow-downtime --dry-run", REFUSED)
    output = host.migrate(code=REFUSED)
    assert "Changed so far: installed IronKeeper in /opt/ironkeeper." in output
    host.machine.run(output.split("\n\n")[-2])
    host.wait("ironkeeper")
    assert "Migrated" in host.migrate()
    assert "Restart needed" in restarted(host, "ironkeeper").roll_back(code=REFUSED)
    host.machine.run("rm -r /etc/systemd/system/zookeeper.service.d; systemctl daemon-reload")
    assert "Rolled back" in restarted(host, "java").roll_back()


def test_hbases_server_is_refused_by_name(new_host):
    host = new_host(LAYOUTS["script"])
    main = "org.apache.hadoop.hbase.zookeeper.HQuorumPeer"
    host.machine.run(f"systemd-run -p Type=exec sh -c 'sleep 1h; exit' {main} start")
    assert "HBASE_MANAGES_ZK=false" in host.migrate(code=REFUSED)
