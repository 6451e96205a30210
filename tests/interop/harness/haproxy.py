"""A real HAProxy in front of an ensemble."""

import shutil
import subprocess
from pathlib import Path
from typing import Self

from harness import zk
from harness.prerequisites import unavailable

PROGRAM = shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin")
TIMEOUTS = ["timeout connect 2s", "timeout client 1m", "timeout server 1m"]
# Least connections prefers a server that has just closed its clients, so only its check keeps them
# away. A check that only connects cannot do that, and needs round robin.
READY = ["balance leastconn", "option httpchk GET /ready"]
JAVA_RUOK = ["balance leastconn", "option httpchk GET /commands/ruok"]
JAVA_RUOK += ["http-check expect rstring error.{1,4}null"]
ISRO = ["balance leastconn", "option tcp-check", "tcp-check send isro"]
ISRO += ["tcp-check expect string rw"]
TCP = ["balance roundrobin"]


class HAProxy:
    """Checks the AdminServers if `lines` ask for HTTP checks, and otherwise the client ports."""

    def __init__(self, directory: Path, ensemble: zk.Ensemble, lines: list[str]) -> None:
        if not PROGRAM:
            unavailable("tests/interop/peers could not install HAProxy")
        port = zk.free_port()
        self.address = f"127.0.0.1:{port}"
        config = ["global", "maxconn 100", "listen zookeeper", f"bind {self.address}", "mode tcp"]
        config += TIMEOUTS + lines
        uses_http = any("httpchk" in line for line in lines)
        for number, server in enumerate(ensemble, 1):
            checked = server.config["admin.serverPort"] if uses_http else server.port
            config.append(f"server s{number} {server.address} check port {checked} inter 1s fall 2")
        file = directory / "haproxy.cfg"
        file.write_text("\n".join(config) + "\n")
        self.process = subprocess.Popen(zk.with_death_signal([PROGRAM, "-db", "-f", file]))
        zk.wait_for("HAProxy to listen", lambda: zk.is_listening(port))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
