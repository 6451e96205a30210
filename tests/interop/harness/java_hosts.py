"""Java servers in containers, laid out and launched as their distributions do it."""

import re
import shlex
import shutil
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from harness import manual, zk
from harness.machines import Machine

MAIN = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
# Stand-ins for the launchers, which pass options to the JVM in the same ways.
APACHE = """
. "$home/conf/java.env"
config=$home/conf/${2:-zoo.cfg}
echo "Using config: $config" >&2
pid=$(sed -n s/^dataDir=//p "$config")/zookeeper_server.pid
run() {
  exec @JAVA@ -Dzookeeper.log.dir="$home/logs" -Dzookeeper.log.file=log $SERVER_JVMFLAGS \\
    @MAIN@ "$config"
}
case $1 in
  start-foreground) run ;;
  start) run &> "$home/logs/java.out" < /dev/null & echo -n $! > "$pid" ;;
  stop) kill "$(cat "$pid")" && rm "$pid"; exit 0 ;;
  restart) "$0" stop "${@:2}"; sleep 3; "$0" start "${@:2}" ;;
esac
"""
KAFKA = """
run() { exec @JAVA@ -Dkafka.logs.dir="$home/logs" $KAFKA_OPTS @MAIN@ "$1"; }
[ "$1" = -daemon ] || run "$1"
run "$2" &> "$home/logs/zookeeper.out" < /dev/null &
"""
PULSAR = """
. "$home/conf/pulsar_env.sh"
cd "$home"
config=${PULSAR_ZK_CONF:-$home/conf/zookeeper.conf}
[ "$1" = zookeeper ] || config=$home/conf/global_zookeeper.conf
exec @JAVA@ -Dzookeeper.4lw.commands.whitelist='*' -Dpulsar.log.dir="$home/logs" \\
  $PULSAR_EXTRA_OPTS @MAIN@ "$config"
"""
NAMES = {APACHE: "zkServer.sh", KAFKA: "zookeeper-server-start.sh", PULSAR: "pulsar"}
# A link to the launcher.
START = "/opt/java/bin/launch"
DROP_IN = "/etc/systemd/system/zookeeper.service.d/zz-ironkeeper.conf"
SAVED = "/opt/ironkeeper/etc/adopted/saved.options"
STEPS = "conf/docs/reference/migration.md"
FORKING = f"Type=forking\nExecStart={START} start\nExecStop={START} stop"


@dataclass(frozen=True)
class Layout:
    script: str
    # The unit's [Service] section, if there is a unit.
    service: str
    config: str = "/opt/java/conf/zoo.cfg"
    # Where the operator sets JVM options.
    environment: str = "/opt/java/conf/java.env"
    variable: str = "SERVER_JVMFLAGS"


LAYOUTS = {
    "simple": Layout(APACHE, f"User=zookeeper\nExecStart={START} start-foreground"),
    "forking": Layout(APACHE, f"User=zookeeper\n{FORKING}"),
    "runuser": Layout(APACHE, FORKING.replace(START, f"runuser -u zookeeper -- {START}")),
    "script": Layout(APACHE, ""),
    "direct": Layout(
        "",
        "User=zookeeper\nEnvironmentFile=/opt/java/conf/options\n"
        f"ExecStart=@JAVA@ $OPTIONS {MAIN} conf/zoo.cfg",
        environment="/opt/java/conf/options",
        variable="OPTIONS",
    ),
    "kafka": Layout(
        KAFKA,
        f"User=zookeeper\nEnvironmentFile=/opt/java/conf/kafka\n"
        f"ExecStart={START} conf/zookeeper.properties",
        "/opt/java/conf/zookeeper.properties",
        "/opt/java/conf/kafka",
        "KAFKA_OPTS",
    ),
    "pulsar": Layout(
        PULSAR,
        f"User=zookeeper\nExecStart={START} zookeeper",
        "/opt/java/conf/zookeeper.conf",
        "/opt/java/conf/pulsar_env.sh",
        "PULSAR_EXTRA_OPTS",
    ),
}
DEBIAN = Layout("", "Debian's", "", "/etc/default/zookeeper", "JAVA_OPTS")
# The server's user can reach the jars, but not the program.
PREPARE = """
id zookeeper || useradd --system zookeeper
mkdir -m 700 /root/unpacked
mv /root/ironkeeper /root/unpacked/
mkdir -p /opt/java-1.0/bin
ln -s java-1.0 /opt/java
install -d -o zookeeper -m 700 /opt/java/{conf,logs,data}
"""


class JavaHost:
    def __init__(self, machine: Machine, ip: str, layout: Layout) -> None:
        self.machine, self.address, self.layout = machine, f"{ip}:2181", layout
        machine.receive()
        machine.run(PREPARE + shlex.join(["chmod", "a+x", *map(str, zk.cache().parents)]))

    def install(self, settings: str = "", flags: str = "", version: str = "3.9.5") -> None:
        """`flags` are hard-coded in the launcher."""
        layout, write = self.layout, self.machine.write
        java = shlex.join(map(str, zk.java(zk.classpath(version))))
        script = layout.script.replace("@JAVA@", f"{java} {flags}").replace("@MAIN@", MAIN)
        self.machine.run(f"ln -sf {NAMES.get(layout.script, 'unknown')} {START}")
        write(START, f"#!/bin/bash\nhome=/opt/java/bin/..\n{script}\n")
        data = "" if "dataDir" in settings else "dataDir=data\n"
        write(layout.config, f"{data}clientPort=2181\nadmin.enableServer=false\n{settings}\n")
        self.machine.run(f"chmod +x {START}; touch {layout.environment}")
        if layout.service:
            unit = f"[Service]\nWorkingDirectory=/opt/java\n{layout.service}\n"
            unit = unit.replace("@JAVA@", java)
            write(
                "/etc/systemd/system/zookeeper.service", f"{unit}[Install]\nWantedBy=basic.target"
            )
            self.machine.run("systemctl enable zookeeper")

    def unpack_release(self) -> None:
        """Replaces the stand-in for zkServer.sh with the release in IRONKEEPER_APACHE_HOME."""
        home = shlex.quote(str(Path(zk.APACHE_HOME).resolve()))
        self.machine.run(f"""cd {home}; cp -R bin conf lib /opt/java/
            chmod -R a+rX /opt/java/{{bin,conf/*,lib}}""")

    def install_debians_packages(self, files: Iterable[Path], shared: Path) -> None:
        """`shared` is the directory that the machine has at /mnt."""
        for file in files:
            shutil.copy(file, shared)
        self.machine.run("""rm -f /var/lib/man-db/auto-update; userdel zookeeper
            chmod 755 /opt/java/conf
            dpkg --force-depends,unsafe-io --install /mnt/zookeeper*.deb
            cd /etc/zookeeper
            cp -a conf_example active
            echo 1 > active/myid
            printf '%s\\n' dataDir=/var/lib/zookeeper clientPort=2181 > active/zoo.cfg
            update-alternatives --install $PWD/conf zookeeper-conf $PWD/active 50""")

    def set_options(self, options: str) -> None:
        line = f'{self.layout.variable}="{options}"\n'
        self.machine.run(f"cat >> {self.layout.environment}", stdin_text=line)

    def start(self, script: str = f"cd /opt/java; {START} start") -> None:
        by_hand = f"runuser -u zookeeper -- sh -c '{script}'"
        self.machine.run("systemctl restart zookeeper" if self.layout.service else by_hand)

    def mode(self) -> str:
        ask = "exec 3<> /dev/tcp/127.0.0.1/2181; echo srvr >&3; timeout 5 cat <&3"
        return self.machine.run(ask, check=False).partition("Mode: ")[2].partition("\n")[0]

    def wait(self, program: str) -> int:
        """Waits until the only server serves, and returns its process ID."""
        zk.wait_for(f"{program} to serve", self.mode, 120, 0.3)
        *found, pid = self.machine.run("ps -C java,ironkeeper -o user:20=,comm=,pid=").split()
        assert found == ["zookeeper", program]
        return int(pid)

    def migrate(self, options: str = "--allow-downtime", code: int = 0) -> str:
        command = f"umask 077; /root/unpacked/ironkeeper migrate {options}"
        output = self.machine.run(f"code=0; {command} || code=$?; [ $code = {code} ]")
        print(output)
        return output

    def roll_back(self, code: int = 0) -> str:
        return self.migrate("--rollback --allow-downtime", code)

    def migrate_by_hand(self) -> None:
        """Follows the manual's steps, with the further lines that its table has for this unit."""
        run = self.machine.run
        unit = run("systemctl cat zookeeper")
        conditions = {
            "Runs as root": "User=" not in unit,
            "Has `Restart=": "Restart=on-failure" in unit and "SuccessExitStatus=143" not in unit,
            "Has an `ExecReload`": "ExecReload=" in unit,
        }
        page = (zk.REPO / STEPS).read_text()
        lines = ""
        for condition, applies in conditions.items():
            (cell,) = re.findall(rf"^\| {condition}.*?\|(.*?)\|", page, re.MULTILINE)
            if applies:
                lines += "".join(f"{line}\n" for line in re.findall("`(.*?)`", cell))
        home = "/etc/zookeeper" if self.layout == DEBIAN else "/opt/java"

        def execute(text: str, _hosts: list[str], check: bool) -> list[str]:
            text = re.sub(r"~/ironkeeper-\S+", "/root/unpacked/ironkeeper", text)
            text = text.replace("/opt/java", home).replace("\nEND\n", f"\n{lines}END\n")
            return [run(text, check)]

        manual.run_page(
            STEPS, execute, wanted=lambda it: it in ("### Install and check", "### Switch")
        )

    def roll_back_by_hand(self) -> None:
        manual.run_page(
            STEPS,
            lambda text, _, check: [self.machine.run(text, check)],
            wanted=lambda heading: heading == "### Roll back step by step",
        )
