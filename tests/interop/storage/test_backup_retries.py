"""`backup` retries a snapshot only if the server says that it is busy."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from harness.operator_commands import FAILED, run


@pytest.mark.parametrize(
    ("status", "headers", "message", "is_retried"),
    [
        (429, {}, "any text", True),
        (500, {"Retry-After": "1"}, "any text", True),
        (500, {}, "Cannot open /data/move in progress/snapshot.1", False),
    ],
)
def test_which_failures_are_retried(only_ours, tmp_path, status, headers, message, is_retried):
    snapshots = iter([(status, headers, message), (500, {}, "second attempt")])

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            unknown = "Unknown command" if "transactions" in self.path else None
            code, fields, error = next(snapshots) if "snapshot" in self.path else (200, {}, unknown)
            self.send_response(code)
            for name, value in (fields | {"Content-Type": "application/json"}).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(json.dumps({"error": error}).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        done = run("backup", tmp_path, "--admin", f"127.0.0.1:{server.server_port}", code=FAILED)
        server.shutdown()
    assert ("second attempt" if is_retried else message) in done.stderr
