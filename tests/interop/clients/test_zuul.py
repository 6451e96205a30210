"""Zuul's own ZooKeeper tests. Zuul requires TLS, and shares a kazoo client between many threads."""

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import client_tls, zk, zuul

MODULE = "tests.unit.test_zk"
TEST_COUNT = 113
# Each process spends several seconds on imports.
PROCESSES = 2
LIST_TESTS = f"""
import unittest
for case in unittest.defaultTestLoader.loadTestsFromName("{MODULE}"):
    for test in case:
        print(test.id())
"""
# As in Zuul's noxfile.py.
SETTINGS = {
    "OS_LOG_CAPTURE": "1",
    "OS_STDERR_CAPTURE": "1",
    "OS_STDOUT_CAPTURE": "1",
    "OS_TEST_TIMEOUT": "360",
}


def environment(server, authority):
    key, certificate = authority.issue("zuul")
    own = {
        # Without a port, Zuul would use 2281.
        "ZUUL_ZK_HOST": f"localhost:{server.secure_port}",
        "ZUUL_ZK_CA": str(authority.pem),
        "ZUUL_ZK_CERT": str(certificate),
        "ZUUL_ZK_KEY": str(key),
        # kazoo would load the system's CAs for each connection.
        "SSL_CERT_FILE": os.devnull,
        "TMPDIR": str(server.directory),
    }
    return os.environ | SETTINGS | own


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_zuul_suite(lab, kind, authority):
    """Each of Zuul's tests has a chroot of its own, so they can share a server."""
    python, source = zuul.install()
    env = environment(client_tls.serve(lab, kind, authority), authority)

    def run(*words):
        command = zk.with_death_signal([python, *words])
        return subprocess.run(
            command, cwd=source, env=env, capture_output=True, text=True, check=False
        )

    listing = run("-c", LIST_TESTS)
    tests = listing.stdout.split()
    assert len(set(tests)) == TEST_COUNT, listing.stderr
    shares = [tests[first::PROCESSES] for first in range(PROCESSES)]
    with ThreadPoolExecutor(PROCESSES) as pool:
        runs = list(pool.map(lambda share: run("-m", "unittest", "-v", *share), shares))
    for done in runs:
        print(done.stderr)
    for share, done in zip(shares, runs):
        # A skipped test or an expected failure would add a remark to "OK".
        assert re.search(rf"^Ran {len(share)} tests in \S+\n\nOK$", done.stderr, re.MULTILINE)
        assert done.returncode == 0
