"""Machines of the test's own, on which a manual can be followed to the letter: each has the files of
this one, to change as it likes, and its own network, processes, name and systemd."""

import subprocess
from pathlib import Path

from harness import zk

# Hands files over to the others, since nobody here listens to a real one.
SCP = """#!/bin/bash -e
to=/mnt/${!#/://}
mkdir -p "${to%/*}"
cp "${@:1:$#-1}" "$to"
"""
# What changes is kept in the directory $1.
FILES = """
mkdir -p "$1"/{changed,work,root}
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/changed,workdir=$1/work" "$1/root"
"""
# The name is $2. Nothing here can reach the kernel's settings.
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
mkdir -p "$1/../post"
mount --bind "$1/../post" mnt
hostname "$2"
echo "$2" > etc/hostname
: > etc/machine-id
rm -f etc/resolv.conf
ln -sf /dev/null etc/systemd/system/systemd-modules-load.service
ln -sf /dev/null etc/systemd/system/systemd-sysctl.service
export container=test
exec chroot . /lib/systemd/systemd --unit=basic.target
"""
ENVIRONMENT = ["env", "-i", "HOME=/root", "USER=root", "LANG=C.UTF-8", "TERM=dumb"]
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def missing(directory):
    """What this machine lacks to have others in it."""
    if not Path("/lib/systemd/systemd").exists():
        return "no systemd"
    if " cgroup2 " not in Path("/proc/mounts").read_text():
        return "no control groups of version 2"
    layers = ["unshare", "--mount", "bash", "-ec", FILES, "probe", Path(directory) / "probe"]
    done = subprocess.run(layers, capture_output=True, text=True, check=False)
    return done.stderr


class Machine:
    def __init__(self, name, host, directory, names):
        """host: a network.Host. names: lines of /etc/hosts."""
        self.name = name
        self.group = control_groups() / f"{Path(directory).name}-{name}"
        self.group.mkdir()
        boot = ["unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork"]
        self.process = subprocess.Popen(
            ["nsenter", f"--net={host.namespace}", *boot, "--kill-child"]
            + ["bash", "-ec", FILES + BOOT, "boot", Path(directory) / name, name],
            preexec_fn=self._join,
        )
        self.enter = []
        zk.wait_for(f"{name} to be up", self._is_up, 60)
        self.write("/etc/hosts", f"127.0.0.1 localhost\n{names}\n")
        self.write("/usr/local/bin/scp", SCP)
        self.run("chmod +x /usr/local/bin/scp")

    def _join(self):
        zk.die_with_parent()
        (self.group / "cgroup.procs").write_text("0")

    def _is_up(self):
        assert self.process.poll() is None, f"{self.name} has ended"
        number = self.process.pid
        child = Path(f"/proc/{number}/task/{number}/children").read_text().strip()
        spaces = ["--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root"]
        self.enter = ["nsenter", "--target", child, *spaces, "--wdns=/root"]
        return child and "running" in self.run("systemctl is-system-running", check=False)

    def type_in(self, text, check=True):
        """As run, in the directory that was entered last."""
        here = 'cd "$(cat /run/here 2> /dev/null || echo ~)"'
        return self.run(f"{here}\n{text}\npwd > /run/here", check)

    def run(self, text, check=True, text_in=None):
        """What the lines print that root types here; fails when one of them does."""
        done = subprocess.run(
            [*self.enter, *ENVIRONMENT, PATH, "bash", "-ec", text],
            input=text_in,
            stdin=None if text_in else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
            check=False,
        )
        assert not check or done.returncode == 0, f"on {self.name}:\n{text}\n{done.stdout}"
        return done.stdout

    def write(self, path, text):
        self.run(f"cat > {path}", text_in=text)

    def receive(self):
        """What others have sent by scp is here."""
        self.run(
            "if [ -d /mnt/$HOSTNAME ]; then cp -r /mnt/$HOSTNAME/. /; rm -r /mnt/$HOSTNAME; fi"
        )

    def end(self):
        self.process.kill()
        self.process.wait()
        zk.wait_for("its processes to end", lambda: "populated 0" in events(self.group), 30)
        for folder in sorted(self.group.rglob("*/"), reverse=True):
            folder.rmdir()
        self.group.rmdir()


def events(group):
    return (group / "cgroup.events").read_text()


def control_groups():
    """Where the control groups of version 2 are."""
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    return Path(next(place for _, place, kind, *_ in mounts if kind == "cgroup2"))
