"""A network of the test's own making: namespaces, joined by a bridge, without a way out; and a name
server on it."""

import contextlib
import ipaddress
import itertools
import os
import socket
import struct
import subprocess
import threading
from collections.abc import Iterator

from harness import zk
from harness.prerequisites import unavailable

SUBNET = "10.213.77."
SECOND = "10.213.78."  # every host is in both, over the same wire


class Host:
    """A network namespace, held by a process that does nothing."""

    def __init__(self):
        self.holder = subprocess.Popen(
            zk.with_death_signal(["unshare", "--net", "sleep", "infinity"])
        )
        self.namespace = f"/proc/{self.holder.pid}/ns/net"
        own = os.readlink("/proc/self/ns/net")
        zk.wait_for("a network namespace", lambda: os.readlink(self.namespace) != own, 10)
        self.run("ip link set lo up")

    def run(self, command):
        """What the command prints in here."""
        words = ["nsenter", f"--net={self.namespace}", *command.split()]
        return subprocess.run(words, check=True, capture_output=True, text=True).stdout

    def end(self):
        self.holder.kill()
        self.holder.wait()


class Network:
    """Hosts .1, .2, … for servers and .100, in which the test itself is meanwhile."""

    def __init__(self, count):
        self.hub = Host()
        self.hub.run("ip link add br0 type bridge")
        self.hub.run("ip link set br0 up")
        self.servers = [self.host(n + 1) for n in range(count)]
        self.client = self.host(100)
        self.outside = os.open("/proc/self/ns/net", os.O_RDONLY)
        zk.enter(self.client.namespace)

    def host(self, number):
        host = Host()
        host.ip, host.link = f"{SUBNET}{number}", f"v{number}"
        self.hub.run(f"ip link add {host.link} type veth peer name eth0 netns {host.holder.pid}")
        self.hub.run(f"ip link set {host.link} up master br0")
        host.run(f"ip addr add {host.ip}/24 dev eth0")
        host.run(f"ip addr add {SECOND}{number}/24 dev eth0")
        host.run("ip link set eth0 up")
        return host

    def drop(self, at, source, destination):
        """At host number `at`, packets that come from `source` to `destination` vanish."""
        host = self.servers[at - 1]
        host.run(f"iptables -A INPUT -s {SUBNET}{source} -d {SUBNET}{destination} -j DROP")

    def cut(self, one, other):
        """No packets between two servers, in both directions; nobody is told."""
        self.drop(one, other, one)
        self.drop(other, one, other)

    def swallow(self, subnet):
        """One of the two networks between servers is out of order."""
        servers = range(1, len(self.servers) + 1)
        for one, other in itertools.permutations(servers, 2):
            host = self.servers[one - 1]
            host.run(f"iptables -A INPUT -s {subnet}{other} -d {subnet}{one} -j DROP")

    def unplug(self, number):
        self.servers[number - 1].run("ip link set eth0 down")

    def move(self, number, to):
        """Another address for an unplugged host, which is plugged in again."""
        host = self.servers[number - 1]
        host.ip = f"{SUBNET}{to}"
        host.run("ip addr flush dev eth0")
        host.run(f"ip addr add {host.ip}/24 dev eth0")
        host.run("ip link set eth0 up")

    def slow_down(self, number, rate):
        """What goes to a server has little room, and what there is no room for is lost."""
        link = self.servers[number - 1].link
        try:
            self.hub.run(f"tc qdisc add dev {link} root tbf rate {rate} burst 16kb limit 64kb")
        except (OSError, subprocess.CalledProcessError) as error:
            unavailable(f"cannot limit a link's bandwidth with tc: {error}")

    @contextlib.contextmanager
    def narrow_uplink(self, number: int, rate: str) -> Iterator[None]:
        """Limits what a server sends to the other servers, without losing packets."""
        host = self.servers[number - 1]
        host.run("ip link set eth0 gso_max_segs 1")
        host.run("tc qdisc add dev eth0 root handle 1: htb")
        host.run(f"tc class add dev eth0 parent 1: classid 1:1 htb rate {rate} quantum 1500")
        host.run(f"iptables -t mangle -A OUTPUT ! -d {self.client.ip} -j CLASSIFY --set-class 1:1")
        try:
            yield
        finally:
            host.run("iptables -t mangle -F")
            host.run("tc qdisc del dev eth0 root")

    def limit_receive_window(self, number, size):
        """Applies to the server's new TCP connections."""
        enter = ["nsenter", f"--net={self.servers[number - 1].namespace}"]
        script = f"echo 4096 {size} {size} >/proc/sys/net/ipv4/tcp_rmem"
        subprocess.run([*enter, "sh", "-c", script], check=True)

    def heal(self):
        for host in self.servers:
            host.run("iptables -F")
            try:
                self.hub.run(f"tc qdisc del dev {host.link} root")
            except (OSError, subprocess.CalledProcessError):
                pass  # it is as fast as ever

    def close(self):
        zk.enter(f"/proc/self/fd/{self.outside}")
        os.close(self.outside)
        for host in [*self.servers, self.client, self.hub]:
            host.end()


class NameServer(threading.Thread):
    """Knows the IPv4 addresses of some names and the names of some addresses, and denies that there
    are others."""

    A, PTR, NO_ERROR, NO_SUCH_NAME = 1, 12, 0x8180, 0x8183

    def __init__(self, network, addresses):
        super().__init__(daemon=True)
        self.addresses, self.names = addresses, {}
        # By whom, for what; and whom it does not answer.
        self.asked, self.unanswered = set(), set()
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((network.client.ip, 53))
        self.socket.settimeout(0.1)
        self.closing = False
        self.start()

    def run(self):
        while not self.closing:
            try:
                query, sender = self.socket.recvfrom(512)
            except TimeoutError:
                continue
            answer = self.answer(query, sender[0])
            if answer:
                self.socket.sendto(answer, sender)

    def answer(self, query, sender):
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode().lower())
            at += 1 + length
        name, question = ".".join(labels), query[12 : at + 5]
        self.asked.add((sender, name))
        if (sender, name) in self.unanswered:
            return None
        kind, data = self.record(name)
        found = question[-3] == kind
        flags = self.NO_ERROR if kind else self.NO_SUCH_NAME
        head = query[:2] + struct.pack(">5H", flags, 1, int(found), 0, 0) + question
        if not found:
            return head
        # Of the name above; for 0 seconds.
        return head + struct.pack(">HHHIH", 0xC00C, kind, 1, 0, len(data)) + data

    def record(self, name):
        """Its kind and its data."""
        if name in self.addresses:
            return self.A, socket.inet_aton(self.addresses[name])
        for address, called in self.names.items():
            if name == ipaddress.ip_address(address).reverse_pointer:
                labels = [*called.encode().split(b"."), b""]
                return self.PTR, b"".join(bytes([len(label)]) + label for label in labels)
        return None, None

    def serve(self, ensemble, directory):
        """Has the servers ask here, and nowhere else; they wait long for an answer."""
        texts = {
            "resolv.conf": f"nameserver {self.socket.getsockname()[0]}\n"
            "options timeout:30 attempts:1\n",
            "nsswitch.conf": "hosts: files dns\n",
        }
        for name, text in texts.items():
            file = directory / name
            file.write_text(text)
            for server in ensemble:
                server.covers[f"/etc/{name}"] = file

    def close(self):
        self.closing = True
        self.join()
        self.socket.close()
