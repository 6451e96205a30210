"""Hosts for the membership commands. Each has its own loopback address and directory, and all use
the same ports, as real hosts do."""

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient

from harness import quorum_sasl, tree, zk
from harness.certificates import CertificateAuthority
from harness.ensembles import Loads

KEY_PASSWORD = "pass word \"of\\ 'the # key"


class Hosts(zk.Ensemble):
    """An ensemble whose members' lines have no client port. With a CA, it has only TLS ports, and
    quorum SASL; all of that is set by system properties."""

    def __init__(
        self,
        lab: zk.Lab,
        kinds: list[str],
        authority: CertificateAuthority | None = None,
        config: dict[str, Any] | None = None,
    ) -> None:
        self.lab, self.authority = lab, authority
        lines = {"failoverTimeoutMs": 5000, "reconfigEnabled": "true", "standaloneEnabled": "false"}
        flags = [tree.SUPER, "-Djute.maxbuffer=2000000", "-Dzookeeper.preAllocSize=64"]
        super().__init__(lab, kinds, lines, flags, same_ports=True, keeps_config=True)
        self.port, self.admin_port = self[1].port, zk.free_port()
        (lab.directory / "password").write_text("test\n")
        for number, server in enumerate(self, 1):
            server.config |= {
                "admin.enableServer": str(server.kind == zk.OURS).lower(),
                "admin.serverAddress": server.host,
                "admin.serverPort": self.admin_port,
                "4lw.commands.whitelist": None,
            }
            if authority:
                self.install_credentials(number)
                secure(server, authority)
            server.config |= config or {}

    def directory(self, number: int) -> Path:
        directory = self.lab.directory / ip(number)
        (directory / "conf").mkdir(parents=True, exist_ok=True)
        return directory

    def install_credentials(self, number: int) -> None:
        assert self.authority
        names = f"subjectAltName=IP:{ip(number)}"
        key, pem = self.authority.issue(f"host{number}", key="ec", extensions=names)
        files = ["-inkey", key, "-in", pem, "-out", self.directory(number) / "key.p12"]
        password = ["-passout", f"pass:{KEY_PASSWORD}"]
        subprocess.run(["openssl", "pkcs12", "-export", *files, *password], check=True)
        quorum_sasl.jaas_flags(self.directory(number))

    def start(self) -> "Hosts":  # type: ignore[override]
        super().start(wait=False)
        self.wait_healthy()
        return self

    def wait_healthy(self) -> None:
        zk.wait_for("all members", lambda: self.run("member", "list").returncode == 0, 60, 0.1)

    def command(self, *words: Any, via: int = 1, user: str | None = "super") -> list[str]:
        scheme = "https" if self.authority else "http"
        options = ["--server", f"{ip(via)}:{self.port}"]
        options += ["--admin", f"{scheme}://{ip(via)}:{self.admin_port}"]
        if user:
            options += ["--user", user, "--password-file", self.lab.directory / "password"]
        if self.authority:
            both = self.lab.directory / "client.pem"
            if not both.exists():  # Another command may be reading it.
                both.write_text("".join(f.read_text() for f in self.authority.issue("bob")))
            options += ["--keystore", both, "--truststore", self.authority.pem]
        return [str(word) for word in (zk.binary(), *words, *options)]

    def spawn(self, *words: Any, on: int = 1, **options: Any) -> subprocess.Popen[str]:
        """Starts a command on a host."""
        directory = self.directory(on)
        scripts = {"ZOOCFGDIR": f"{directory}/conf", "ZOO_LOG_DIR": f"{directory}/logs"}
        path = {"PATH": f"{zk.REPO}/bin:{os.environ['PATH']}"}
        return subprocess.Popen(
            zk.with_death_signal(self.command(*words, **options)),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=os.environ | scripts | path,
        )

    def run(self, *words: Any, **options: Any) -> subprocess.CompletedProcess[str]:
        return finish(self.spawn(*words, **options))

    def must(self, *words: Any, **options: Any) -> Any:
        """The JSON output of a command that has to succeed."""
        done = self.run(*words, "--json", **options)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def members(self, **options: Any) -> dict[int, Any]:
        report = json.loads(self.run("member", "list", "--json", **options).stdout)
        return {member["id"]: member for member in report["members"]}

    def leader_id(self) -> int:
        """From `member list`, because a TLS port does not answer the harness's `srvr`."""
        return self.must("member", "list")["leader"]

    def kill_at_each_step(self, *words: Any, **options: Any) -> int:
        """Kills a command after its first line of progress, then after its second, and so on, until
        a run succeeds. Returns how often it was killed."""
        for kills in range(20):
            process = self.spawn(*words, **options)
            assert process.stderr
            lines = [process.stderr.readline() for _ in range(kills + 1)]
            if lines[-1]:
                process.kill()
            done = finish(process)
            assert done.returncode in (0, -signal.SIGKILL), (lines, done.stderr)
            if done.returncode == 0:
                return kills
        raise AssertionError(f"{words} never finishes")

    def kazoo_options(self) -> dict[str, Any]:
        if not self.authority:
            return {"auth_data": [("digest", "app:test")]}
        key, pem = self.authority.issue("bob")
        files = {"certfile": str(pem), "keyfile": str(key), "ca": str(self.authority.pem)}
        return {"use_ssl": True} | files

    def loads(self, *numbers: int) -> Loads:
        addresses = ",".join(f"{ip(n)}:{self.port}" for n in numbers)
        return Loads(None, 2, addresses, **self.kazoo_options())

    @contextlib.contextmanager
    def client(self, number: int) -> Iterator[KazooClient]:
        client = KazooClient(f"{ip(number)}:{self.port}", timeout=20, **self.kazoo_options())
        client.start(30)
        try:
            client.sync("/")
            yield client
        finally:
            client.stop()
            client.close()

    def assert_has(self, number: int, paths: list[str]) -> None:
        with self.client(number) as client:
            assert set(paths) <= {f"/{name}" for name in client.get_children("/")}

    def joined_pids(self, number: int) -> list[int]:
        """The servers that `member join` has started on a host."""
        config = f"\0{self.directory(number)}/".encode()
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                line = (process / "cmdline").read_bytes()
                if config in line and b"QuorumPeerMain" in line and b"\0server\0" in line:
                    found.append(int(process.name))
        return found

    def files(self, number: int) -> dict[Path, bytes]:
        paths = self.directory(number).rglob("*")
        return {path: path.read_bytes() if path.is_file() else b"" for path in paths}

    def close(self, failed: bool) -> None:
        for directory in self.lab.directory.glob("127.*"):
            for pid in self.joined_pids(int(directory.suffix[1:])):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            for log in directory.glob("logs/*.out") if failed else ():
                print(f"--- {log}:\n{log.read_text()[-5000:]}")


def secure(server: zk.Server, authority: CertificateAuthority) -> None:
    config, flags, directory = server.config, server.flags, server.directory
    config |= {"clientPort": None, "clientPortAddress": None, "sslQuorum": "true"}
    config |= {"secureClientPort": server.port, "secureClientPortAddress": server.host}
    config |= quorum_sasl.ALL | {"ssl.quorum.clientHostnameVerification": "false"}
    flags += [*quorum_sasl.jaas_flags(directory), "-Dzookeeper.admin.forceHttps=true"]
    for family in ("ssl", "ssl.quorum"):
        config[f"{family}.keyStore.password"] = KEY_PASSWORD.replace("\\", "\\\\")
        flags.append(f"-Dzookeeper.{family}.keyStore.location={directory}/key.p12")
        flags.append(f"-Dzookeeper.{family}.trustStore.location={authority.pem}")


def ip(number: int) -> str:
    return f"127.0.0.{number}"


def join(number: int, *more: Any) -> tuple[Any, ...]:
    """The words of `member join` for a host."""
    return ("member", "join", "--address", ip(number), *more)


def finish(process: subprocess.Popen[str]) -> subprocess.CompletedProcess[str]:
    stdout, stderr = process.communicate(timeout=120)
    return subprocess.CompletedProcess(process.args, process.returncode, stdout, stderr)


def listening_ports(pid: int) -> set[int]:
    table = subprocess.check_output(["ss", "-Hltnp"], text=True).splitlines()
    own = (line.split()[3] for line in table if f"pid={pid}," in line)
    return {int(address.rpartition(":")[2]) for address in own}
