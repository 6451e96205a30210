"""Containers in which the manual's commands run verbatim. Each has a writable overlay of the host's
root file system, and its own network, processes, hostname and systemd."""

import re
import subprocess
from collections.abc import Callable, Iterable
from pathlib import Path

from harness import manual, zk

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
