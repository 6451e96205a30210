"""Unauthenticated requests in each protocol that a server speaks, for the tests' own servers."""

import socket
import ssl

import wire
from wire import buffer, create, flag, i32, i64, string

CREATED = "/created-by-a-probe"
# Higher than any member's id, so that a server keeps an election connection from it.
SERVER_ID = 99
OBSERVERINFO, ELECTION_PROTOCOL, LEARNER_PROTOCOL = 16, -65536, 0x10000
TLS_ALERT = b"\x15\x03"
TIMEOUT = 20
# The AdminServer's commands that need authorization, with their methods.
PRIVILEGED = {
    "backup_status": "POST",
    "check_access": "GET",
    "close_session": "POST",
    "exit_when_removed": "POST",
    "member_settings": "GET",
    "restore": "POST",
    "set_log_level": "POST",
    "shed_connections": "POST",
    "snapshot": "GET",
    "transactions": "GET",
    "transfer_leadership": "POST",
    "tunnel": "POST",
}
# Commands that authenticate the caller, and show what it may read.
FOR_READERS = {"du", "top"}
# IronKeeper's own commands that anyone who can connect may run.
OPEN = ["health", "identity", "member_status", "sessions"]


def client(writes):
    connect = i32(0) + i64(0) + i32(10_000) + i64(0) + buffer(bytes(16)) + flag(False)
    requests = [(wire.GET_DATA, string("/hello") + flag(False))]
    requests += [(wire.CREATE, create(CREATED))] if writes else []
    requests += [(wire.CLOSE_SESSION, b"")]
    packets = [i32(xid) + i32(kind) + body for xid, (kind, body) in enumerate(requests, 1)]
    return b"".join(buffer(packet) for packet in [connect, *packets])


def http(writes):
    targets = ["GET /node?path=/hello", "GET /commands/snapshot", "GET /metrics", "GET /ready"]
    targets += [f"GET /commands/{name}" for name in (*FOR_READERS, *OPEN)]
    if writes:
        targets += ["GET /commands/stat_reset"]
        targets += [f"{method} /commands/{name}" for name, method in PRIVILEGED.items()]
    head = "{} HTTP/1.1\r\nHost: probe\r\nAuthorization: digest super:wrong\r\n\r\n"
    return "".join(map(head.format, targets)).encode() + b"GET /overview HTTP/1.0\r\n\r\n"


def election():
    """The initial message and vote of a LOOKING server. A member replies with its own vote."""
    greeting = i64(ELECTION_PROTOCOL) + i64(SERVER_ID) + string("127.0.0.1:1")
    return greeting + buffer(i32(0) + i64(SERVER_ID) + i64(0) + i64(1) + i64(0) + i32(1))


def learner():
    info = i64(SERVER_ID) + i32(LEARNER_PROTOCOL) + i64(0)
    # Without this identity, it would not be answered while the session key is on.
    info += f"{SERVER_ID} 1 0 0 - false - - false false true".encode()
    return i32(OBSERVERINFO) + i64(0) + buffer(info) + i32(-1)


def tls(certificate=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if certificate:
        context.load_cert_chain(certificate)
    return context


def responses(address, context=None, only=None, writes=True):
    """The port's non-empty response to each protocol, or to the protocol `only`."""
    requests = {"client": client(writes), "http": http(writes), "word": b"srvr\r\n\r\n"}
    requests |= {"election": election(), "learner": learner()}
    kinds = [only] if only else requests
    found = {kind: exchange(address, context, kind, requests[kind]) for kind in kinds}
    return {kind: response for kind, response in found.items() if response}


def exchange(address, context, kind, request):
    """Reads until the connection closes. Peer ports keep it open, so they are read only once."""
    response = b""
    stream = socket.create_connection(address, TIMEOUT)
    try:
        stream = context.wrap_socket(stream) if context else stream
        stream.sendall(request)
        while chunk := stream.recv(65536):
            response += chunk
            if kind in ("election", "learner"):
                break
    except (ssl.SSLError, ConnectionError):
        pass
    finally:
        stream.close()
    return b"" if response.startswith(TLS_ALERT) else response
