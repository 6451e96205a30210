"""The web pages in Chromium: the status page stays accurate while servers fail and restart, and the
znode browser enforces ACLs."""

import json
import re
import urllib.parse

import pytest

import wire
from harness import browser, tree, zk
from harness.admin_server import digest
from harness.ensembles import CONFIG
from harness.operator_commands import Cluster
from harness.prerequisites import unavailable
from wire import ALL, WORLD, buffer, create, flag, i32, multi, string

HEADLINE = "document.querySelector('h1')?.textContent"
STATES = "Array.from(document.querySelectorAll('#members tr'), row => row.cells[2].textContent)"
RESOURCES = "Array.from(document.querySelectorAll('#resources dd'), value => value.textContent)"
NAME = "document.getElementById('name')"
DATA = "document.getElementById('data').textContent"
HEADING_STYLES = """Array.from(document.querySelectorAll('h2'), heading => getComputedStyle(heading))
    .map(style => [style.fontSize, style.borderTopWidth, style.padding].join())"""
# For each list of figures, the positions of its columns.
COLUMNS = """Array.from(document.querySelectorAll('dl'), list =>
    [...new Set(Array.from(list.children, figure => figure.offsetLeft))])"""
WRAPPED_LEGENDS = """Array.from(document.querySelectorAll('figcaption span + span')).filter(legend => {
    const text = document.createRange();
    text.selectNodeContents(legend);
    return text.getClientRects().length > 1;
}).length"""
TOO_WIDE = "document.documentElement.scrollWidth > window.innerWidth"


@pytest.fixture
def page(kind):
    if kind != zk.OURS:
        pytest.skip("Java's server has no page")
    if not browser.PROGRAM:
        unavailable("tests/interop/peers could not install Chromium")
    page = browser.Browser()
    yield page
    page.close()


def open_page(page, server):
    page.open(f"http://127.0.0.1:{server.config['admin.serverPort']}/")


def wait_for_status(page, headline, *states):
    """Waits until the headline matches and, if given, the members have these states."""

    def seen():
        found = page.evaluate(HEADLINE) or ""
        return re.search(headline, found) and states in ((), tuple(page.evaluate(STATES)))

    zk.wait_for(f"the page to show {headline!r} and {states}", seen, 20, every=0.1)


def rows(page, table):
    cells = "row => Array.from(row.cells, cell => cell.textContent)"
    return page.evaluate(f"Array.from(document.querySelectorAll('#{table} tr'), {cells})")


def with_leader(count):
    """Matches the headline of a leader or a follower while `count` of 3 servers are up."""
    servers = f"{count} of 3 servers"
    return rf"^(Leader: {servers} in sync|{servers} reachable; server \d is the leader)"


def test_the_status_page_tracks_failures_and_restarts(lab, page):
    ensemble = lab.ensemble([zk.OURS] * 3, CONFIG)
    for server in ensemble:
        server.config |= zk.with_http()
    ensemble.start_led_by_last()
    open_page(page, ensemble[3])
    wait_for_status(page, "^Leader: 3 of 3 servers in sync$", "follower", "follower", "leader")
    for width in (1100, 700, 360):
        page.resize(width)
        assert not page.evaluate(TOO_WIDE), width
        assert len(set(page.evaluate(HEADING_STYLES))) == 1, width
        first, *others = page.evaluate(COLUMNS)
        assert others and all(other == first[: len(other)] for other in others), width
        assert page.evaluate(WRAPPED_LEGENDS) == 0, width
    values = page.evaluate(RESOURCES)
    assert [bool(re.fullmatch(r"[1-9][\d.,]* [MGT]B", it)) for it in values] == [True] * 3, values
    ensemble[1].kill()
    wait_for_status(
        page,
        "^Leader: 2 of 3 .* One more failure can lose the quorum$",
        "unreachable",
        "follower",
        "leader",
    )
    alert = page.evaluate("document.querySelector('#troubles').textContent")
    assert re.match(r"Unreachable voters: server 1 \(.*: connection refused", alert)
    zk.wait_for("its last contact", lambda: re.match(r"[1-9]", rows(page, "members")[0][5]))
    ensemble[2].kill()
    unreachable = ["unreachable"] * 2
    wait_for_status(page, "^No leader: 1 of 3 servers reachable$", *unreachable, "looking")
    when, cause, *_ = rows(page, "past-elections")[0]
    assert (when, cause.split(": ")[0]) == ("in progress", "Stopped leading")
    ensemble[1].start(wait=False)
    ensemble[2].start(wait=False)
    wait_for_status(page, with_leader(3) + "$")
    ensemble[3].kill()
    wait_for_status(page, "^No response from this server since ")
    open_page(page, ensemble[1])
    wait_for_status(page, with_leader(2))
    assert_no_browser_errors(page)


def test_the_status_page_shows_current_load_and_elections(lab, page):
    cluster = Cluster(lab, config={"failoverTimeoutMs": 10_000}, apart=True)
    port = cluster[1].config["admin.serverPort"]
    for server in cluster.servers:
        server.config["admin.serverPort"] = port
    cluster.start()
    for server in cluster.servers:
        zk.wait_for("the AdminServer", lambda server=server: server.http("/ready"))
    assert cluster.http(cluster[3], "transfer_leadership?id=1", "POST")[0] == 200
    cluster.wait_serving()
    writer, reader = tree.client(cluster[2]), tree.client(cluster[1])
    put(reader, "/<img src=x>")
    open_page(page, cluster[1])

    def shows_load():
        tree.must(writer, wire.SET_DATA, string("/<img src=x>") + buffer(b"") + i32(-1))
        for _ in range(3):
            tree.must(reader, wire.GET_DATA, string("/<img src=x>") + flag(False))
        script = "document.querySelector('figcaption span:nth-child(2)')?.textContent"
        writes = (page.evaluate(script) or "").removeprefix("ensemble writes ")
        # The leader's own client has made only two writes.
        return re.fullmatch(r"[\d.]+", writes) and float(writes) > 0.5

    zk.wait_for("the follower's writes in the leader's chart", shows_load, 90, every=0.1)
    assert page.evaluate(HEADLINE).startswith("Leader")
    links = page.evaluate("Array.from(document.querySelectorAll('#members a'), a => a.href)")
    assert links == [f"http://127.0.0.{n}:{port}/" for n in (2, 3)]
    path, reads, *_ = rows(page, "hot-paths")[0]
    assert (path, float(reads) > 0) == ("/<img src=x>", True)
    assert page.evaluate("document.querySelector('img')") is None
    address, _, _, reads, *_ = rows(page, "top-clients")[0]
    assert (address, float(reads) > 0) == ("127.0.0.1", True)
    assert page.evaluate("document.querySelector('svg path').getBBox().width") == 100
    labels = "Array.from(document.querySelector('.y-axis').children, label => label.textContent)"
    top, middle, bottom = map(float, page.evaluate(labels))
    assert (top, bottom) == (2 * middle, 0)
    assert [row[1:3] for row in rows(page, "past-elections")] == [
        ["Stopped following server 3: it transfers leadership to server 1", "1"],
        ["This server started", "3"],
    ]
    for width in (1100, 360):
        page.resize(width)
        assert not page.evaluate(TOO_WIDE), width
    assert_no_browser_errors(page)


def with_tree(lab, flags=()):
    """A server with the znode browser enabled, and a client that has created some znodes."""
    config = zk.with_http({"admin.tree.enabled": "true"})
    server = lab.server(zk.OURS, config, [*tree.FLAGS, *flags]).start()
    client = tree.client(server)
    tree.authenticate(client, "bob:sécret")
    owner = [(ALL, "digest", digest("bob:sécret"))]
    put(client, "/<i>node", b"<script>document.title = 'run'</script>")
    put(client, "/binary", bytes([0, 1, 0x41]))
    put(client, "/bob", b"for Bob", owner)
    put(client, "/bob/below", b"for all")
    return server, client


def put(client, path, data=b"", acl=WORLD):
    tree.must(client, wire.CREATE, create(path, data, acl))


def read(server, path, user=None, **more):
    """The status and JSON body of a request for a znode."""
    headers = {"Authorization": f"digest {user}".encode()} if user else {}
    query = urllib.parse.urlencode({"path": path, **more})
    status, _, text = server.http(f"/node?{query}", headers=headers)
    return status, json.loads(text)


def test_reading_znodes_enforces_acls(lab, kind):
    if kind != zk.OURS:
        pytest.skip("Java's server has no page")
    server, client = with_tree(lab)
    zk.wait_for("HTTP", lambda: server.http("/"))
    users = {None: 403, "bob:wrong": 403, "bob:sécret": 200, "super:test": 200, "bob:a b": 403}
    users[" "] = 401
    assert {user: read(server, "/bob", user)[0] for user in users} == users
    assert read(server, "/bob", "bob:sécret")[1]["data"] == {"text": "for Bob"}
    assert read(server, "/bob/below")[1]["data"] == {"text": "for all"}
    assert read(server, "/missing")[0] == 404
    # Password hashes are hidden from users without the ADMIN permission.
    both = [*WORLD, (ALL, "digest", digest("bob:sécret"))]
    put(client, "/both", b"", [(1, *entry[1:]) for entry in both])
    acl = read(server, "/both")[1]["acl"]
    assert [entry["who"] for entry in acl] == ["world:anyone", "digest:bob:x"]


def test_the_znode_browser_is_disabled_by_default(lab, kind):
    if kind != zk.OURS:
        pytest.skip("Java's server has no page")
    closed = lab.server(kind, zk.with_http()).start()
    zk.wait_for("HTTP", lambda: closed.http("/"))
    assert [closed.http(path)[0] for path in ("/tree", "/node?path=/")] == [404, 404]
    schemes = ["-Dzookeeper.enforce.auth.enabled=true", "-Dzookeeper.enforce.auth.schemes=digest"]
    config = zk.with_http({"admin.tree.enabled": "true"})
    strict = lab.server(kind, config, schemes).start()
    zk.wait_for("HTTP", lambda: strict.http("/"))
    assert [read(strict, "/", user)[0] for user in (None, "a:b")] == [401, 200]


def test_children_are_paginated(lab, kind):
    if kind != zk.OURS:
        pytest.skip("Java's server has no page")
    server, client = with_tree(lab)
    zk.wait_for("HTTP", lambda: server.http("/"))
    put(client, "/many")
    names = [f"n{n:05}" for n in range(100_000)]
    for first in range(0, len(names), 5_000):
        parts = [(wire.CREATE, create(f"/many/{name}")) for name in names[first : first + 5_000]]
        tree.must(client, wire.MULTI, multi(*parts))
    _, node = read(server, "/many")
    assert (node["stat"]["children"], node["children"]) == (100_000, names[:200])
    _, node = read(server, "/many", **{"from": node["next"]})
    assert node["children"] == names[200:400]
    _, node = read(server, "/many", **{"from": "n9999"})
    assert (node["children"], node["next"]) == (names[99_990:], None)


def test_the_znode_browser(lab, page):
    """It works by keyboard, and renders znode names and data as text, not as HTML."""
    server, client = with_tree(lab)
    for n in range(250):
        put(client, f"/bob/below/{n:03}")
    zk.wait_for("HTTP", lambda: server.http("/"))
    open_page(page, server)

    def wait_until(what, script):
        return zk.wait_for(f"the page to show {what}", lambda: page.evaluate(script), 20, every=0.1)

    def wait_for_znode(name):
        """Waits until the znode's heading has the focus, so that screen readers announce it."""
        wait_until(name, f"document.activeElement === {NAME} && {NAME}.textContent === {name!r}")

    def follow(text):
        """Tabs to the link with this text and activates it."""
        for _ in range(400):
            page.press("Tab")
            if page.evaluate("document.activeElement.textContent.trim()") == text:
                return page.press("Enter")
        raise AssertionError(f"{text} is not reachable by keyboard")

    wait_until(
        "the link to the znode browser", "document.getElementById('browse')?.hidden === false"
    )
    follow("Browse znodes")
    wait_until("the root", "document.title === '/'")
    follow("<i>node")
    wait_for_znode("<i>node")
    assert "<script>" in page.evaluate(DATA)
    assert page.evaluate("document.title") == "/<i>node"
    follow("Root")
    wait_for_znode("/")
    follow("binary")
    wait_for_znode("binary")
    assert page.evaluate(DATA).split() == ["0000", "00", "01", "41", "..A"]
    follow("Root")
    wait_for_znode("/")
    follow("bob")
    wait_for_znode("bob")
    wait_until(
        "a refusal", "document.getElementById('problem').textContent.includes('Permission denied')"
    )
    follow("Log in")
    for text in ("bob", "sécret"):
        page.press("Tab")
        page.type(text)
    page.press("Enter")
    wait_until("Bob's data", f"{DATA} === 'for Bob'")
    follow("below")
    wait_for_znode("below")
    count = "document.querySelectorAll('#children a').length"
    assert page.evaluate(count) == 200
    follow("Show more")
    wait_until("all children", f"{count} === 250 && document.activeElement.textContent === '200'")
    for width in (1100, 360):
        page.resize(width)
        assert not page.evaluate(TOO_WIDE), width
    assert_no_browser_errors(page)


def assert_no_browser_errors(page):
    """The browser reported no error or policy violation, and contacted only 127.0.0.1."""
    hosts, errors = set(), []
    for event in page.events:
        if event["method"] == "Network.requestWillBeSent":
            scheme, rest = event["params"]["request"]["url"].split(":", 1)
            hosts |= {rest.split(":")[0]} if scheme != "data" else set()
        elif event["method"] == "Log.entryAdded":
            # Network errors are expected while a server is down.
            errors += [e for e in event["params"].values() if e["source"] != "network"]
        elif event["method"] == "Runtime.exceptionThrown":
            errors.append(event["params"])
    assert (hosts, errors) == ({"//127.0.0.1"}, [])
