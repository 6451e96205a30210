"""A tree with something of everything, written and read back over raw connections."""

import select

import wire
from harness import zk
from wire import ALL, WORLD, acls, buffer, create, flag, i32, i64, multi, string

SUPER = "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU="
FLAGS = [
    SUPER,
    "-Dzookeeper.extendedTypesEnabled=true",
    "-Dznode.container.checkIntervalMs=300",
    "-Dzookeeper.preAllocSize=64",
]
LONG_LIVED = 40000
# The sessions of write() send no pings. With CONFIG, they last as long as a test may take.
WHOLE_TEST = 600_000
CONFIG = {"maxSessionTimeout": WHOLE_TEST}


class Pinging(wire.Connection):
    """Pings once when an answer is late, as a real client would. Java's 3.8.0 may overlook a request
    until the next one comes (ZOOKEEPER-4537)."""

    own_pings = 0

    def read(self):
        if self.session and not select.select([self.socket], [], [], 2)[0]:
            self.send(wire.PING, xid=wire.PING_XID)
            self.own_pings += 1
        body = super().read()
        while self.own_pings and body and body.startswith(i32(wire.PING_XID)):
            self.own_pings -= 1
            body = super().read()
        return body

    def end(self):
        """The server drops the pings of a closing session, so another session sends the request."""
        xid = self.send(wire.CLOSE_SESSION)
        if not select.select([self.socket], [], [], 2)[0]:
            host, port = self.socket.getpeername()
            other = Pinging(f"{host}:{port}", "c", [])
            assert other.connect() is not None
            other.end()
        while (reply := self.read()) is not None and not reply.startswith(i32(xid)):
            pass
        assert self.read() is None


def suffix(number):
    """Makes every second name non-ASCII, since digests treat such paths specially. Java hashes them
    in its default charset, which zk.java() sets to UTF-8."""
    return "-é世" if number % 2 else ""


def client(server, timeout=LONG_LIVED):
    kind = Pinging if server.kind == zk.OLD_JAVA else wire.Connection
    connection = kind(server.address, "c", [])
    connection.socket.settimeout(20)
    assert connection.connect(timeout) is not None
    return connection


def authenticate(connection, user):
    auth = i32(0) + string("digest") + buffer(user.encode())
    assert connection.call(wire.AUTH, auth, xid=wire.AUTH_XID) == 0


def must(connection, kind, body, error=0):
    got = connection.call(kind, body)
    if got is None and error is not None:
        what = "is silent" if connection.log[-1][1] == "!" else "has closed the connection"
        raise AssertionError(f"request of type {kind}: the server {what}")
    assert got == error, f"request of type {kind} answered with {got}, not {error}"


def wait_gone(server, path, deadline=30.0):
    """Waits until there is no such node."""
    reader = client(server)
    request = string(path) + flag(False)
    zk.wait_for(f"{path} to go", lambda: reader.call(wire.EXISTS, request) == -101, deadline)
    reader.end()


def write(server, top="/v", old=False):
    """Writes the tree below `top`; returns the connections whose sessions and ephemerals live.
    old: a 3.8.0 server follows. It drops a multi with a create2 that another server proposes."""
    a, b, bob = (client(server, WHOLE_TEST) for _ in range(3))
    authenticate(bob, "bob:secret")
    must(a, wire.CREATE, create(top, b"top"))
    nodes(a, top)
    access(bob, top)
    quota(a, top)
    multis(a, top, wire.CREATE if old else wire.CREATE2)
    failures(a, top)
    for connection, name in ((a, "a"), (b, "b")):
        must(connection, wire.CREATE, create(f"{top}/eph-{name}", name.encode(), flags=1))
        must(connection, wire.CREATE, create(f"{top}/eph-", b"", flags=3))
    ended = client(server)
    must(ended, wire.CREATE, create(f"{top}/gone-with-session", b"", flags=1))
    ended.end()
    reaped(server, a, top)
    bob.end()
    return [a, b]


def passing(top):
    """What write() makes and what is gone when it returns."""
    return {f"{top}/{x}" for x in ("gone-with-session", "reaped", "reaped/x", "expired")} | {
        f"{top}/many/n{n}" for n in range(0, 150, 5)
    }


def nodes(a, top):
    must(a, wire.CREATE, create(f"{top}/null", None))
    must(a, wire.CREATE, create(f"{top}/empty", b""))
    must(a, wire.CREATE, create(f"{top}/big", bytes(range(256)) * 4))
    must(a, wire.CREATE, create(f"{top}/\u00e4\u4e16", b"name beyond ASCII"))
    for _ in range(3):
        must(a, wire.CREATE, create(f"{top}/seq-", b"s", flags=2))
    must(a, wire.CREATE_CONTAINER, create(f"{top}/box", b"", flags=4))
    must(a, wire.CREATE, create(f"{top}/box/inside", b"keeps it"))
    must(a, wire.CREATE_TTL, create(f"{top}/ttl", b"", flags=5) + i64(86400000))
    must(a, wire.CREATE_TTL, create(f"{top}/ttl-", b"", flags=6) + i64(86400000))
    must(a, wire.CREATE, create(f"{top}/many"))
    for n in range(150):
        must(a, wire.CREATE, create(f"{top}/many/n{n}", b"%d" % n))
    for n in range(0, 150, 3):
        must(a, wire.SET_DATA, string(f"{top}/many/n{n}") + buffer(b"set %d" % n) + i32(-1))
    for n in range(0, 150, 5):
        must(a, wire.DELETE, string(f"{top}/many/n{n}") + i32(-1))


def access(bob, top):
    must(bob, wire.CREATE, create(f"{top}/bob", b"mine", acl=[(ALL, "auth", "")]))
    must(bob, wire.CREATE, create(f"{top}/ip", b"", acl=[(ALL, "ip", "127.0.0.0/8")]))
    must(bob, wire.CREATE, create(f"{top}/two", b"", acl=[(1, "world", "anyone"),
                                                         (ALL, "auth", "")]))  # fmt: skip
    must(bob, wire.SET_ACL, string(f"{top}/two") + acls([(ALL, "auth", "")]) + i32(0))
    must(bob, wire.SET_ACL, string(f"{top}/two") + acls(WORLD) + i32(1))


def quota(a, top):
    below = f"/zookeeper/quota{top}"
    must(a, wire.CREATE, create(below))
    must(a, wire.CREATE, create(f"{below}/zookeeper_limits", b"count=1000,bytes=100000"))
    must(a, wire.CREATE, create(f"{below}/zookeeper_stats", b"count=0,bytes=0"))
    must(a, wire.CREATE, create(f"{top}/counted", b"12345"))
    must(a, wire.SET_DATA, string(f"{top}/counted") + buffer(b"123") + i32(-1))


def multis(a, top, create2):
    must(a, wire.MULTI, multi(
        (wire.CREATE, create(f"{top}/m", b"m")),
        (create2, create(f"{top}/m/2", b"2")),
        (wire.CREATE_CONTAINER, create(f"{top}/m/box", b"", flags=4)),
        (wire.CREATE, create(f"{top}/m/box/x")),
        (wire.CREATE_TTL, create(f"{top}/m/ttl", b"", flags=5) + i64(86400000)),
        (wire.CREATE, create(f"{top}/m/s-", b"", flags=2)),
        (wire.CREATE, create(f"{top}/m/e", b"", flags=1)),
        (wire.CHECK, string(f"{top}/m") + i32(0)),
        (wire.SET_DATA, string(f"{top}/m") + buffer(b"mm") + i32(0)),
        (wire.DELETE, string(f"{top}/m/2") + i32(-1)),
    ))  # fmt: skip
    must(a, wire.MULTI, multi((wire.CREATE, create(f"{top}/never")),
                              (wire.CHECK, string(f"{top}/nowhere") + i32(0))))  # fmt: skip


def failures(a, top):
    """Writes that fail leave a transaction of their own in the log."""
    must(a, wire.CREATE, create(top), error=-110)
    must(a, wire.DELETE, string(f"{top}/nowhere") + i32(-1), error=-101)
    must(a, wire.DELETE, string(f"{top}/many") + i32(-1), error=-111)
    must(a, wire.SET_DATA, string(top) + buffer(b"x") + i32(99), error=-103)


def reaped(server, a, top):
    """A container and a TTL node that the server itself deletes."""
    must(a, wire.CREATE_CONTAINER, create(f"{top}/reaped", b"", flags=4))
    must(a, wire.CREATE, create(f"{top}/reaped/x"))
    must(a, wire.DELETE, string(f"{top}/reaped/x") + i32(-1))
    must(a, wire.CREATE_TTL, create(f"{top}/expired", b"", flags=5) + i64(1))
    for name in ("reaped", "expired"):
        wait_gone(server, f"{top}/{name}")


def dump(server):
    """Every node by path, one line each: ACL, stat, data. It reads as the super user."""
    reader = client(server)
    authenticate(reader, "super:test")
    lines, paths = [], ["/"]
    reads = [(wire.GET_DATA, flag(False)), (wire.GET_ACL, b""), (wire.GET_CHILDREN, flag(False))]
    while paths:
        # The requests of a batch must fit into the socket's buffer.
        batch, paths[-100:] = paths[-100:], []
        replies = answers(reader, [(op, string(p) + rest) for p in batch for op, rest in reads])
        for path in batch:
            data, acl, children = (next(replies) for _ in reads)
            lines.append(describe(path, data, acl))
            paths.extend(f"{path.rstrip('/')}/{child}" for child in children.names())
    reader.end()
    return sorted(lines)


class Answer(wire.Reader):
    """A reply's body, read field by field."""

    def text(self):
        length = self.int()
        if length < 0:
            return None
        self.at += length
        return self.body[self.at - length : self.at]

    def names(self):
        return [self.text().decode() for _ in range(self.int())]

    def acl(self):
        entries = []
        for _ in range(self.int()):
            perms = self.int()
            entries.append(f"{self.text().decode()}:{self.text().decode()}:{perms}")
        return ",".join(entries)

    def fields(self):
        names = "czxid mzxid ctime mtime version cversion aversion owner length children pzxid"
        widths = (8, 8, 8, 8, 4, 4, 4, 8, 4, 4, 8)
        return " ".join(f"{name}={self.int(w)}" for name, w in zip(names.split(), widths))


def answer(connection, kind, body):
    must(connection, kind, body)
    frame = connection.log[-1][2].bytes
    return Answer(frame[20:])


def answers(connection, requests):
    """Pipelines (type, body) pairs, which must all succeed, and yields their replies."""
    numbered = list(enumerate(requests, connection.xid + 1))
    connection.xid += len(requests)
    frames = (buffer(i32(xid) + i32(kind) + body) for xid, (kind, body) in numbered)
    connection.socket.sendall(b"".join(frames))
    for xid, request in numbered:
        reply = connection.read()
        assert reply is not None, f"no reply to {request}"
        assert (reply[:4], reply[12:16]) == (i32(xid), i32(0)), f"{request} failed"
        yield Answer(reply[16:])


def describe(path, data, acl):
    content, stat = data.text(), data.fields()
    shown = "null" if content is None else f"x{content.hex()}"
    return f"{path} {acl.acl()} {stat} {shown}"


def sessions(server):
    """Session ids that the server knows (the word `dump`), in hexadecimal without leading 0."""
    ids = set()
    for line in server.word("dump").split("ephemeral nodes dump")[0].splitlines():
        if line.startswith("\t0x"):
            ids.add(line.strip().removeprefix("0x"))
    return ids


def digests(server):
    """What the word `hash` lists: {zxid: digest} of the tree, every 128 transactions."""
    pairs = (line.split(": ") for line in server.word("hash").splitlines() if ": " in line)
    return {int(zxid, 16): digest for zxid, digest in pairs}
