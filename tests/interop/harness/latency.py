"""Delay, jitter and packet loss between servers. Some kernels lack netem, so this relays IP packets
between TUN devices. Like netem, it delays each packet independently, which reorders them."""

import contextlib
import fcntl
import heapq
import itertools
import os
import random
import select
import socket
import struct
import threading
import time
from collections.abc import Iterator
from typing import Any

from harness import zk
from harness.network import Host, Network
from harness.prerequisites import unavailable

_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
_DESTINATION = slice(16, 20)
DEVICE = "slow0"


class Relay(threading.Thread):
    """`devices` maps packed IPv4 addresses to TUN descriptors. Times are in seconds."""

    def __init__(self, devices: dict[bytes, int], delay: float, jitter: float, loss: float) -> None:
        super().__init__(daemon=True)
        self.devices, self.delay, self.jitter, self.loss = devices, delay, jitter, loss
        self.stopping, self.delivered = False, 0

    def run(self) -> None:
        queue: list[tuple[float, bytes]] = []
        while not self.stopping or queue:
            wait = max(0, queue[0][0] - time.monotonic()) if queue else 0.1
            for device in select.select(list(self.devices.values()), [], [], wait)[0]:
                packet = os.read(device, 65536)
                if packet[_DESTINATION] in self.devices and random.random() >= self.loss:
                    delay = self.delay + random.uniform(-self.jitter, self.jitter)
                    heapq.heappush(queue, (time.monotonic() + delay, packet))
            while queue and queue[0][0] <= time.monotonic():
                packet = heapq.heappop(queue)[1]
                os.write(self.devices[packet[_DESTINATION]], packet)
                self.delivered += 1


def open_device(network: Network, host: Host) -> int:
    """The device exists until the descriptor is closed."""
    zk.enter(host.namespace)
    try:
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(
            device, _TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), _IFF_TUN | _IFF_NO_PI)
        )
    except OSError as error:
        unavailable(f"cannot create a TUN device: {error}")
    finally:
        zk.enter(network.client.namespace)
    host.run(f"ip link set {DEVICE} up")
    return device


@contextlib.contextmanager
def slow_links(
    network: Network, delay: float, jitter: float, loss: float, hosts: list[Any] | None = None
) -> Iterator[Relay]:
    """Affects each direction of every link between `hosts`, which are by default the servers."""
    hosts = hosts or network.servers
    devices = {socket.inet_aton(host.ip): open_device(network, host) for host in hosts}
    relay = Relay(devices, delay, jitter, loss)
    relay.start()
    routes = list(itertools.permutations(hosts, 2))
    try:
        for host, peer in routes:
            host.run(f"ip route add {peer.ip} dev {DEVICE} src {host.ip}")
        yield relay
        for host, peer in routes:
            host.run(f"ip route del {peer.ip}")
    finally:
        relay.stopping = True
        relay.join(10)
        for device in devices.values():
            os.close(device)
