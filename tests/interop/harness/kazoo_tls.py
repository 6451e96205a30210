"""A pytest plugin for kazoo's own suite, whose clients then connect over TLS. See kazoo_suite.

kazoo's harness already gives each server a TLS port, and generates a client certificate. The plugin
adds to each test's report what its connections negotiated, and how their messages were framed.
"""

import os
import ssl
import tempfile
from collections import Counter
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.handlers import utils
from kazoo.protocol.connection import ConnectionHandler
from kazoo.testing.common import ManagedZooKeeper

# Not one of kazoo's users: its tests expect that an ACL for `jaasuser` excludes their main client,
# and `super` matches every SASL ACL.
LOGIN = {"mechanism": "DIGEST-MD5", "username": "suite", "password": "suite_password"}
DIGEST_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"

# What happened since the last report.
_counts: Counter[str] = Counter()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--sasl", action="store_true", help="clients also log in with DIGEST-MD5")


def pytest_configure(config: pytest.Config) -> None:
    # kazoo loads the system's CAs for each connection, which costs more than most of its tests.
    os.environ["SSL_CERT_FILE"] = os.devnull
    ManagedZooKeeper.address = ManagedZooKeeper.secure_address
    _use_tls()
    if config.getoption("--sasl"):
        _use_sasl()
    _observe_connections()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, None, None]:
    try:
        yield
    finally:
        item.user_properties.extend(_counts.items())
        _counts.clear()


def _wraps(owner: object, name: str) -> Callable[[Callable[..., Any]], None]:
    """Replaces a function with the decorated function, whose first argument is the original."""
    original = getattr(owner, name)

    def replace(wrapper: Callable[..., Any]) -> None:
        setattr(owner, name, lambda *args, **kwargs: wrapper(original, *args, **kwargs))

    return replace


def _use_tls() -> None:
    directory = Path(tempfile.mkdtemp())
    sources = {"ca": "ca_cert_pem", "certfile": "client_cert_pem", "keyfile": "client_key_pem"}
    files: dict[str, str] = {}

    @_wraps(ManagedZooKeeper, "run")
    def save_certificates(run: Callable[..., None], server: Any) -> None:
        """Each cluster has a CA of its own."""
        if not server.running:
            own = Path(tempfile.mkdtemp(dir=directory))
            for option, source in sources.items():
                (own / option).write_bytes(server.ssl_configuration[source])
                files[option] = str(own / option)
        run(server)

    @_wraps(KazooClient, "__init__")
    def enable(init: Callable[..., None], *args: Any, **options: Any) -> None:
        init(*args, **({"use_ssl": True} | files | options))

    @_wraps(utils, "create_tcp_connection")
    def fix_hostname(create: Callable[..., Any], *args: Any, **options: Any) -> Any:
        """KazooClient.command passes the port as the hostname, which raises an exception over
        TLS. The tests of transactions and queues call it to learn the server's version."""
        if isinstance(options.get("hostname"), int):
            options["hostname"] = "localhost"
        return create(*args, **options)


def _use_sasl() -> None:
    @_wraps(ManagedZooKeeper, "run")
    def add_user(run: Callable[..., None], server: Any) -> None:
        """kazoo's SASL tests leave the clusters after them without a JAAS configuration."""
        user = f'user_{LOGIN["username"]}="{LOGIN["password"]}"'
        users = server.jaas_config or f"Server {{\n{DIGEST_MODULE};\n}};"
        if user not in users:
            server.jaas_config = users.replace(DIGEST_MODULE, f"{DIGEST_MODULE} {user}")
        run(server)

    @_wraps(ConnectionHandler, "__init__")
    def add_login(init: Callable[..., None], connection: Any, *args: Any, **options: Any) -> None:
        init(connection, *args, **options)
        connection.sasl_options = connection.sasl_options or dict(LOGIN)
        connection.login_finished = connection.handler.event_object()

    @_wraps(ConnectionHandler, "_authenticate_with_sasl")
    def log_in(authenticate: Callable[..., None], connection: Any, *args: Any) -> None:
        try:
            authenticate(connection, *args)
        finally:
            connection.login_finished.set()

    @_wraps(KazooClient, "start")
    def wait_for_login(start: Callable[..., None], client: Any, *args: Any, **options: Any) -> None:
        """kazoo returns before the login, and gives up if a test then stops the server."""
        connection = client._connection
        if not client.connected:
            connection.login_finished.clear()
        start(client, *args, **options)
        if connection.sasl_options.get("username") == LOGIN["username"]:
            assert connection.login_finished.wait(30), "The SASL login did not finish"


def _observe_connections() -> None:
    @_wraps(ConnectionHandler, "_connect")
    def count(connect: Callable[..., Any], connection: Any, *args: Any) -> Any:
        connection.client.sasl_cli = None
        timeouts = connect(connection, *args)
        login = connection.client.sasl_cli
        _counts["connections"] += 1
        _counts["tls"] += isinstance(connection._socket, ssl.SSLSocket)
        # DIGEST-MD5 is complete once the server has proved that it knows the password.
        _counts["sasl"] += bool(login and login.complete)
        return timeouts

    @_wraps(ConnectionHandler, "_read_header")
    def check_record(read: Callable[..., Any], connection: Any, *args: Any) -> Any:
        """After a message kazoo waits for its socket, so the rest of a TLS record stays unread
        until the next reply or ping. Most of kazoo's tests would only become slower."""
        message = read(connection, *args)
        if isinstance(connection._socket, ssl.SSLSocket) and connection._socket.pending():
            _counts["shared_records"] += 1
        return message
