"""Containers in which the manual's commands run verbatim. Each has a writable overlay of the host's
root file system, and its own network, processes, hostname and systemd."""

import contextlib
import re
import shutil
import subprocess
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from kazoo.client import KazooClient

from harness import manual, zk
from harness.network import Network
from harness.prerequisites import unavailable

SET_UP = "conf/docs/guide/set-up.md"
# Replaces scp with a shared directory, because the containers run no SSH server.
SCP = """#!/bin/bash -e
to=/mnt/${!#/://}
mkdir -p "${to%/*}"
cp "${@:1:$#-1}" "$to"
"""
# The overlay keeps its changes in the directory $1.
MOUNT_OVERLAY = """
mkdir -p "$1"/{changed,work,root}
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/changed,workdir=$1/work" "$1/root"
"""
# $2 is the hostname. Kernel settings are mounted read-only.
BOOT = """
cd "$1/root"
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs tmpfs dev
for device in null zero full random urandom tty; do
  touch "dev/$device"
  mount --bind "/dev/$device" "dev/$device"
done
mkdir dev/pts dev/shm
mount -t devpts devpts dev/pts -o newinstance,ptmxmode=0666
ln -s pts/ptmx dev/ptmx
mount -t tmpfs tmpfs run
mount -t tmpfs tmpfs tmp
mkdir -p "$1/../shared"
mount --bind "$1/../shared" mnt
hostname "$2"
echo "$2" > etc/hostname
: > etc/machine-id
rm -f etc/resolv.conf usr/sbin/policy-rc.d
ln -sf /dev/null etc/systemd/system/systemd-modules-load.service
ln -sf /dev/null etc/systemd/system/systemd-sysctl.service
export container=test
exec chroot . /lib/systemd/systemd --unit=basic.target
"""
# A minimal stand-in for Apache's release: its server, and a script to start it.
JAVA_SERVER = """
mkdir -p /opt/apache-zookeeper-3.9.5-bin/{bin,conf,logs} /var/lib/zookeeper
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
echo "Using config: $PWD/conf/zoo.cfg" >&2
case $1 in
  start)
    java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp 'lib/*' -Dzookeeper.log.file=log \\
      org.apache.zookeeper.server.quorum.QuorumPeerMain $PWD/conf/zoo.cfg &> logs/out &
    echo $! > /var/lib/zookeeper/zookeeper_server.pid
    ;;
  status)
    exec 3<> /dev/tcp/localhost/2181
    echo srvr >&3
    grep Mode <&3
    ;;
esac
END
chmod +x bin/zkServer.sh
mkdir lib
cp $(echo 'CLASSPATH' | tr : ' ' | xargs -n 1 | grep -E '(jar|[*])$') lib
id zookeeper || useradd --system zookeeper
chown -R zookeeper logs /var/lib/zookeeper
runuser -u zookeeper -- bin/zkServer.sh start
"""
ENVIRONMENT = ["env", "-i", "HOME=/root", "USER=root", "LANG=C.UTF-8", "TERM=dumb"]
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def missing_support(directory):
    """Why containers cannot run on this host; empty if they can."""
    if not Path("/lib/systemd/systemd").exists():
        return "no systemd"
    if " cgroup2 " not in Path("/proc/mounts").read_text():
        return "no cgroup v2 mount"
    layers = [
        "unshare",
        "--mount",
        "bash",
        "-ec",
        MOUNT_OVERLAY,
        "probe",
        Path(directory) / "probe",
    ]
    done = subprocess.run(layers, capture_output=True, text=True, check=False)
    return done.stderr


class Machine:
    def __init__(self, name, host, directory, names):
        """host: a network.Host. names: lines of /etc/hosts."""
        self.name = name
        self.cgroup = cgroup_root() / f"{Path(directory).name}-{name}"
        self.cgroup.mkdir()
        boot = ["unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork"]
        command = ["sh", "-c", 'echo 0 > "$0" && exec "$@"', self.cgroup / "cgroup.procs"]
        command += ["nsenter", f"--net={host.namespace}", *boot, "--kill-child"]
        command += ["bash", "-ec", MOUNT_OVERLAY + BOOT, "boot", Path(directory) / name, name]
        self.process = subprocess.Popen(zk.with_death_signal(command))
        self.enter = []
        zk.wait_for(f"{name} to be up", self._is_up, 60)
        self.write("/etc/hosts", f"127.0.0.1 localhost\n{names}\n")
        self.write("/usr/local/bin/scp", SCP)
        self.run("chmod +x /usr/local/bin/scp")

    def _is_up(self):
        assert self.process.poll() is None, f"{self.name} exited"
        pid = self.process.pid
        child = Path(f"/proc/{pid}/task/{pid}/children").read_text().strip()
        namespaces = ["--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root"]
        self.enter = ["nsenter", "--target", child, *namespaces, "--wdns=/root"]
        return child and "running" in self.run("systemctl is-system-running", check=False)

    def run_in_session(self, text, check=True):
        """Like run(), but keeps the working directory, PATH and the variables of the operator
        commands from one call to the next."""
        restore = "[ ! -f /run/session ] || . /run/session"
        save = """{ printf 'cd %q\\n' "$PWD"; declare -p PATH ${!IRONKEEPER_*}; } > /run/session"""
        return self.run(f"{restore}\n{text}\n{save}", check)

    def run(self, text, check=True, stdin_text=None):
        """Runs shell commands as root and returns their output. With `check`, each must succeed."""
        done = subprocess.run(
            [*self.enter, *ENVIRONMENT, PATH, "bash", "-ec", text],
            input=stdin_text,
            stdin=None if stdin_text else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
            check=False,
        )
        assert not check or done.returncode == 0, f"on {self.name}:\n{text}\n{done.stdout}"
        return done.stdout

    def write(self, path, text):
        self.run(f"cat > {path}", stdin_text=text)

    def receive(self):
        """Moves the files that other machines sent with scp into place."""
        self.run(
            "if [ -d /mnt/$HOSTNAME ]; then cp -r /mnt/$HOSTNAME/. /; rm -r /mnt/$HOSTNAME; fi"
        )

    def close(self):
        self.process.kill()
        self.process.wait()
        zk.wait_for(
            "the container's processes to exit",
            lambda: "populated 0" in cgroup_events(self.cgroup),
            30,
        )
        for folder in sorted(self.cgroup.rglob("*/"), reverse=True):
            folder.rmdir()
        self.cgroup.rmdir()


@contextlib.contextmanager
def booted(directory: Path, network: Network, files: list[Path]) -> Iterator[dict[str, Machine]]:
    """A machine for each host, with the files in root's home. Their journals outlast them, as
    NAME.log in the directory."""
    if lacks := missing_support(directory):
        unavailable(f"cannot run systemd containers: {lacks}")
    hosts = {f"zoo{n}": host for n, host in enumerate(network.servers, 1)}
    names = "\n".join(f"{host.ip} {name}" for name, host in hosts.items())
    machines = {}
    try:
        for name, host in hosts.items():
            home = directory / "shared" / name / "root"
            home.mkdir(parents=True)
            for file in files:
                shutil.copy(file, home)
            machines[name] = Machine(name, host, directory, names)
        yield machines
    finally:
        for name, machine in machines.items():
            with contextlib.closing(machine):
                (directory / f"{name}.log").write_text(machine.run("journalctl", check=False))


def run_page(
    page: str,
    machines: dict[str, Machine],
    before: dict[str, tuple[str, list[str]]] | None = None,
    wanted: Callable[[str], bool] = lambda _: True,
) -> None:
    """Runs a page of the manual. See manual.run_page()."""

    def run_on_hosts(text: str, names: list[str], check: bool) -> list[str]:
        return run_on(text, [machines[name] for name in names], check)

    run_on("cd", machines.values())
    manual.run_page(page, run_on_hosts, before, wanted)


def set_up(machines: dict[str, Machine]) -> None:
    """Sets up the guide's ensemble. A fourth machine is prepared to join it."""
    run_page(SET_UP, machines)
    if "zoo4" in machines:
        prepare(machines["zoo4"])


def start_java(machines: dict[str, Machine], network: Network, settings: str = "") -> None:
    """Sets up the ensemble that the guide migrates, with more lines in its zoo.cfg."""
    members = [machines[name] for name in ("zoo1", "zoo2", "zoo3")]
    script = JAVA_SERVER.replace("CLASSPATH", zk.classpath("3.9.5"))
    run_on(script.replace("syncLimit=5\n", f"syncLimit=5\n{settings}"), members)
    serves = "/opt/apache-zookeeper-3.9.5-bin/bin/zkServer.sh status"
    zk.wait_for(
        "Java's ensemble", lambda: all("Mode: " in it for it in run_on(serves, members, False)), 120
    )
    client = KazooClient(f"{network.servers[0].ip}:2181")
    client.start(40)
    client.create("/before", b"written by Java's clients")
    client.stop()
    client.close()


def prepare(machine: Machine) -> None:
    """Runs the steps of the set-up that a host needs before it joins."""
    run_on("cd", [machine])
    manual.run_page(
        SET_UP,
        lambda text, _, check: run_on(text, [machine], check),
        wanted=lambda heading: heading.startswith(("## Step 1", "## Step 2")),
    )


def with_backup_host(machines: dict[str, Machine], name: str) -> dict[str, Machine]:
    """Installs the program on one machine, which is then also the manual's backup1."""
    manual.run_page(
        SET_UP,
        lambda text, _, check: run_on(text, [machines[name]], check),
        wanted=lambda heading: heading.startswith("## Step 1"),
    )
    return machines | {"backup1": machines[name]}


def run_on(text: str, machines: Iterable[Machine], check: bool = True) -> list[str]:
    """Runs the commands on each machine, with N replaced by its id. Returns the outputs."""
    outputs = []
    for machine in machines:
        machine.receive()
        commands = re.sub(r"\bN\b", machine.name.removeprefix("zoo"), text)
        outputs.append(machine.run_in_session(commands, check))
    return outputs


def cgroup_events(cgroup):
    return (cgroup / "cgroup.events").read_text()


def cgroup_root():
    """The cgroup v2 mount point."""
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    return Path(next(mount_point for _, mount_point, kind, *_ in mounts if kind == "cgroup2"))
