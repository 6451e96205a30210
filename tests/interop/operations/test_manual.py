"""The manual, followed to the letter by root on machines of the test's own. pages.py says how."""

import re
import shutil
import subprocess

import pytest
from kazoo.client import KazooClient

from harness import pages, probes, zk
from harness.machines import Machine, missing

ENSEMBLE = ["zoo1", "zoo2", "zoo3"]
PLAIN = (
    """
cd /opt/zookeeper/conf
sed -i -E '/^(ssl|secure|clientPort|admin.(force|need)|metricsProvider.httpHost)/d' zoo.cfg
echo clientPort=2181 >> zoo.cfg
cd
systemctl restart zookeeper
""",
    ENSEMBLE,
)
# Everything optional that the security page must close, too.
ALL_PORTS = """
cat >> /opt/zookeeper/conf/zoo.cfg <<END
observerMasterPort=2191
admin.tree.enabled=true
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
END
systemctl restart zookeeper
"""
PROTOCOLS = {2181: "client", 2281: "client", 2888: "learner", 2191: "learner", 3888: "election"}
PROTOCOLS |= {7000: "http", 8080: "http"}
ROLLING_TLS = "## TLS for an ensemble that runs"
# Apache's release as far as it matters here: its server, and a script to start and stop it.
JAVAS_SERVER = """
mkdir -p /opt/apache-zookeeper-3.9.5-bin/{bin,conf} /var/lib/zookeeper
cd /opt/apache-zookeeper-3.9.5-bin
echo N > /var/lib/zookeeper/myid
cat > conf/zoo.cfg <<END
dataDir=/var/lib/zookeeper
clientPort=2181
initLimit=10
syncLimit=5
server.1=zoo1:2888:3888
server.2=zoo2:2888:3888
server.3=zoo3:2888:3888
END
cat > bin/zkServer.sh <<'END'
#!/bin/bash -e
cd /opt/apache-zookeeper-3.9.5-bin
case $1 in
  start)
    java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp 'CLASSPATH' \\
      org.apache.zookeeper.server.quorum.QuorumPeerMain $PWD/conf/zoo.cfg &> out &
    echo $! > pid
    ;;
  stop)
    kill "$(cat pid)"
    tail --pid "$(cat pid)" -f /dev/null
    ;;
  status)
    exec 3<> /dev/tcp/localhost/2181
    echo srvr >&3
    grep Mode <&3
    ;;
esac
END
chmod +x bin/zkServer.sh
bin/zkServer.sh start
"""
# Its configuration comes from Debian's package, for a first try.
ALONE = """
sed -i /^admin/d /etc/zookeeper/conf/zoo.cfg
super=$(ironkeeper digest super:PASSWORD)
echo DigestAuthenticationProvider.superDigest=$super >> /etc/zookeeper/conf/zoo.cfg
systemctl restart zookeeper
until zkServer.sh status; do sleep 1; done
"""
# For Debian's own package.
DEBIANS_SETTINGS = """
cd /etc/zookeeper/conf
sed -i s,^dataDir=.*,dataDir=/var/lib/zookeeper, zoo.cfg
echo 7 > myid
echo 'JAVA_OPTS="-Xmx100m -Dzookeeper.4lw.commands.whitelist=ruok"' >> /etc/default/zookeeper
systemctl restart zookeeper
"""
# What has happened before somebody reads a chapter.
BEFORE = {
    "# Day to day": PLAIN,
    "## Back up": (ALONE, ["zoo5"]),
    "## Add and remove servers without restarts": ("rm -r /var/lib/zookeeper/*", ["zoo4"]),
    ROLLING_TLS: PLAIN,
    "## The quorum is lost": ("systemctl stop zookeeper", ["zoo2", "zoo3"]),
}


@pytest.fixture
def release(lab, program_with_tls):
    """The release file and Debian's package, with the program under test in them."""
    build = [zk.REPO / "conf/package/build", zk.binary(), lab.directory]
    return subprocess.check_output(build, text=True).split()


@pytest.fixture
def machines(request, lab, network, release):
    if lacks := missing(lab.directory):
        pytest.skip(f"there can be no machines here: {lacks}")
    names = "\n".join(f"{host.ip} zoo{n}" for n, host in enumerate(network.servers, 1))
    found = {}
    for n in range(1, len(network.servers) + 1):
        home = lab.directory / f"post/zoo{n}/root"
        home.mkdir(parents=True)
        for file in release:
            shutil.copy(file, home)
    try:
        for n, host in enumerate(network.servers, 1):
            found[f"zoo{n}"] = Machine(f"zoo{n}", host, lab.directory, names)
        yield found
    finally:
        for machine in found.values():
            if getattr(request.node, "failed", False):
                print(
                    f"--- log on {machine.name}:\n{machine.run('journalctl -n 300', check=False)}"
                )
            machine.end()


@pytest.mark.parametrize("size", [5], indirect=True)
def test_an_ensemble_from_its_first_day(machines, network, lab, long):
    """Up to closed ports. In the long form also TLS by rolling restarts, and day to day."""
    for page in ("README.md", "conf/README.md"):
        follow(page, machines)
    members = [(machines[name], host) for name, host in zip(ENSEMBLE, network.servers)]
    type_in(ALL_PORTS, [machine for machine, _ in members])
    assert_ports_are_open(members)
    follow("conf/SECURITY.md", machines, lambda heading: heading != ROLLING_TLS)
    assert_ports_are_closed(members, lab)
    if long:
        follow("conf/SECURITY.md", machines, lambda heading: heading == ROLLING_TLS)
        assert_ports_are_closed(members, lab)
        follow("conf/OPERATING.md", machines)


def listening_ports(members):
    """(address, port) of every listening socket, once all serve. Those on loopback are left out:
    other hosts cannot reach them. `check` must list them all."""
    for machine, _ in members:
        machine.run("until zkServer.sh status; do sleep 0.2; done")
    found = []
    for machine, host in members:
        report = machine.run("runuser -u zookeeper -- zkServer.sh check")
        for line in machine.run("ss -Hltn").splitlines():
            address, port = line.split()[3].rsplit(":", 1)
            assert re.search(rf" port \S+:{port}\b", report), f"{line}\n{report}"
            if "127.0.0.1" not in address:
                found.append((host.ip, int(port)))
    return found


def assert_ports_are_open(members):
    """Proves the probes: before the security page, every port answers one of them."""
    places = listening_ports(members)
    assert {port for _, port in places} == PROTOCOLS.keys() - {2281}
    for address, port in places:
        answer = probes.answers((address, port), only=PROTOCOLS[port])
        assert answer, (address, port)
        assert port not in (2181, 8080) or b"world" in answer[PROTOCOLS[port]]


def assert_ports_are_closed(members, lab):
    first = members[0][0]
    shell = "zkCli.sh -server zoo1:2281 -client-configuration client.cfg"
    # Sessions change the zxid, so the znodes are compared.
    dump = f"{shell} ls -R / 2>&1 | grep ^/; {shell} get -s /hello 2>&1 | grep -E '^world| = '"
    places = listening_ports(members)
    first.run(f"{shell} delete {probes.CREATED} || true")
    before = first.run(dump)
    assert "world" in before
    assert probes.CREATED not in before
    assert {port for _, port in places} == {2191, 2281, 2888, 3888, 8080}
    certificate = lab.directory / "client.pem"
    certificate.write_text(first.run("cat client.pem"))
    for place in places:
        assert probes.answers(place) == {}, place
        assert probes.answers(place, probes.tls()) == {}, place
        # A client's certificate opens the ports for clients, and none for servers.
        is_for_clients = place[1] in (2281, 8080)
        as_client = probes.answers(
            place, probes.tls(certificate), PROTOCOLS[place[1]], writes=False
        )
        assert bool(as_client) == is_for_clients, place
    assert first.run(dump) == before


@pytest.mark.parametrize("size", [3], indirect=True)
def test_moving_from_java_and_back(machines, network):
    for machine in machines.values():
        type_in(JAVAS_SERVER.replace("CLASSPATH", zk.classpath("3.9.5")), [machine])
    first = machines["zoo1"]
    serves = "/opt/apache-zookeeper-3.9.5-bin/bin/zkServer.sh status"
    zk.wait_for("Java's ensemble", lambda: "Mode: " in first.run(serves, check=False), 120)
    client = KazooClient(f"{network.servers[0].ip}:2181")
    client.start(40)
    client.create("/before", b"written by Java's clients")
    client.stop()
    client.close()
    follow("conf/MOVING.md", machines)
    said = type_in("ps -C java,ironkeeper -o comm=", machines.values())
    assert said == ["java\n"] * 3, "each is Java's again"


@pytest.fixture
def debians(lab, long):
    """Debian's own packages, which only the long form fetches."""
    if not long:
        pytest.skip("only with --long")
    directory = lab.directory / "debians"
    directory.mkdir()
    subprocess.run(["apt-get", "download", "zookeeper", "zookeeperd"], cwd=directory, check=True)
    return list(directory.iterdir())


@pytest.mark.parametrize("size", [1], indirect=True)
def test_in_place_of_debians_own_package_and_back(debians, lab, machines):
    """Configuration, flags, number and data go along, and outlive what is left of that package."""
    machine = machines["zoo1"]
    for file in debians:
        shutil.copy(file, lab.directory / "post/zoo1/root")
    machine.receive()
    # Java is here, but not by the name of the package that they want.
    theirs = "cd; dpkg --force-depends --install zookeeper_*.deb zookeeperd_*.deb\n"
    shell = "/usr/share/zookeeper/bin/zkCli.sh"

    def ask(word):
        # Java's server forgets whom it hears while it starts.
        connect = "exec 3<> /dev/tcp/localhost/2181"
        return machine.run(f"{connect}; echo {word} >&3; timeout 5 cat <&3", check=False)

    def wait():
        zk.wait_for("the server", lambda: "Mode: standalone" in ask("srvr"), 60)

    machine.run(theirs + DEBIANS_SETTINGS)
    wait()
    machine.run(f"{shell} create /theirs here")
    machine.run("cd; dpkg --install ironkeeper_*.deb; dpkg --purge zookeeper zookeeperd")
    wait()
    assert "here" in machine.run(f"{shell} get /theirs; {shell} create /ours there")
    assert ask("ruok") == "imok"
    assert machine.run("cat /var/lib/zookeeper/myid; ps -C java,ironkeeper -o comm=") == (
        "7\nironkeeper\n"
    )
    machine.run(f"""dpkg --remove ironkeeper; {theirs}
        cp /etc/zookeeper/conf_ironkeeper/{{zoo.cfg,myid}} /etc/zookeeper/conf/
        systemctl restart zookeeper""")
    wait()
    assert "there" in machine.run(f"{shell} get /ours")


def follow(page, machines, wanted=lambda _: True):
    def type_on(text, names, check):
        return type_in(text, [machines[name] for name in names], check)

    type_in("cd", machines.values())
    pages.follow(page, type_on, BEFORE, wanted)


def type_in(text, machines, check=True):
    """What it prints on each."""
    said = []
    for machine in machines:
        machine.receive()
        own = re.sub(r"\bN\b", machine.name.removeprefix("zoo"), text)
        said.append(machine.type_in(own, check))
    return said
