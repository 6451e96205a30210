"""SASL DIGEST-MD5: a server with JAAS users, and a client that records every reply."""

import contextlib
import hashlib
import re

import wire
from wire import buffer, flag, string

USERS = """Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_super="adminsecret"
    user_bob="bobsecret" "user_j\u00fcrg"="p\u00e4ss";
};
"""
PROVIDER = "-Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"


def serve(lab, kind, *flags, users=USERS):
    server = lab.server(kind)
    file = server.directory / "jaas.conf"
    file.write_text(users)
    server.flags = [f"-Djava.security.auth.login.config={file}", PROVIDER, *flags]
    return server.start()


def md5(text):
    return hashlib.md5(text if isinstance(text, bytes) else text.encode()).hexdigest()


def answer(challenge, user, password, **changes):
    """What a client says to a challenge."""
    nonce = re.search(r'nonce="([^"]*)"', challenge)[1]
    said = {
        "charset": "utf-8", "username": user, "realm": "zk-sasl-md5", "nonce": nonce,
        "nc": "00000001", "cnonce": "c", "digest-uri": "zookeeper/zk-sasl-md5", "qop": "auth",
        "authzid": user,
    } | changes  # fmt: skip
    secret = hashlib.md5(f"{user}:{said['realm']}:{password}".encode("latin-1")).digest()
    session = md5(secret + f":{nonce}:{said['cnonce']}:{said['authzid']}".encode())
    action = md5(f"AUTHENTICATE:{said['digest-uri']}")
    said["response"] = md5(f"{session}:{nonce}:{said['nc']}:{said['cnonce']}:auth:{action}")
    bare = ("charset", "nc", "qop", "response")
    return ",".join(f"{k}={v}" if k in bare else f'{k}="{v}"' for k, v in said.items()).encode()


class Login(wire.Connection):
    """A client, and all that it is told, without what no two exchanges have in common."""

    def __init__(self, server):
        super().__init__(server.address, "c", [])
        self.connect()
        self.told = []

    def token(self, token):
        reply = None
        with contextlib.suppress(ConnectionError):
            self.send(wire.SASL, buffer(token))
            reply = self.read()
        self.told.append(reply and re.sub(rb'nonce="[^"]{40}"|rspauth=\w{32}', b"", reply))
        return "" if reply is None else reply[20:].decode()

    def log_in(self, user, password, **changes):
        return self.token(answer(self.token(b""), user, password, **changes))

    def ask(self, kind, body, xid=None):
        """Nothing more comes from a server that has ended the connection, or means to."""
        if None not in self.told:
            with contextlib.suppress(ConnectionError):
                self.told.append(self.call(kind, body, xid))

    def look(self):
        self.ask(wire.GET_DATA, string("/") + flag(False))
        self.ask(wire.PING, b"", wire.PING_XID)
