"""The pages of the HTTP port in a real Chromium: what they show is true while servers are killed and
come back, and nodes are read by who may."""

import json
import re
import urllib.parse

import pytest

import wire
from harness import browser, tree, zk
from harness.admin_server import digest
from harness.ensembles import CONFIG
from wire import ALL, WORLD, create, multi

HEADLINE = "document.querySelector('h1')?.textContent"
STATES = "Array.from(document.querySelectorAll('#members tr'), row => row.cells[2].textContent)"
NAME = "document.getElementById('name')"
DATA = "document.getElementById('data').textContent"
TOO_WIDE = "document.documentElement.scrollWidth > window.innerWidth"


@pytest.fixture
def page(kind):
    if kind != zk.OURS:
        pytest.skip("Java's server has no page")
    if not browser.PROGRAM:
        pytest.skip("there is no Chromium: tests/interop/peers could not install it")
    page = browser.Browser()
    yield page
    page.close()


def open_page(page, server):
    page.open(f"http://127.0.0.1:{server.config['admin.serverPort']}/")


def shows(page, headline, *states):
    """Waits until the page has such a headline and, if they are given, says this of each member."""

    def seen():
        found = page.value(HEADLINE) or ""
        return re.search(headline, found) and states in ((), tuple(page.value(STATES)))

    zk.wait_for(f"the page to show {headline!r} and {states}", seen, 20, every=0.1)


def test_it_is_true_while_servers_come_and_go(lab, page):
    ensemble = lab.ensemble([zk.OURS] * 3, CONFIG)
    for server in ensemble:
        server.config |= zk.with_http()
    ensemble.start_led_by_last()
    open_page(page, ensemble[3])
    shows(page, "^3 of 3 servers; this one leads$", "follows", "follows", "leads")
    for width in (1100, 360):
        page.resize(width)
        assert not page.value(TOO_WIDE), width
    ensemble[1].kill()
    shows(page, "^2 of 3 .* None of them may fail now$", "unreachable", "follows", "leads")
    trouble = page.value("document.querySelector('#troubles').textContent")
    assert re.match(r"cannot be reached from here: server 1 \(.*, where nobody listens", trouble)
    ensemble[2].kill()
    silent = ["unreachable"] * 2
    shows(page, "^No leader: 1 of 3 servers in reach$", *silent, "looking")
    ensemble[1].start(wait=False)
    ensemble[2].start(wait=False)
    shows(page, "^3 of 3 servers.* leads$")
    ensemble[3].kill()
    shows(page, "^This server has not answered since ")
    open_page(page, ensemble[1])
    shows(page, "^2 of 3 servers.* leads")
    check_quiet(page)


def with_tree(lab, flags=()):
    """A server that shows its nodes, and a client that has made some."""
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
    """Status and answer to who wants to see a node."""
    headers = {"Authorization": f"digest {user}".encode()} if user else {}
    query = urllib.parse.urlencode({"path": path, **more})
    status, _, text = server.http(f"/node?{query}", headers=headers)
    return status, json.loads(text)


def test_nodes_are_read_by_who_may(lab, kind):
    if kind != zk.OURS:
        pytest.skip("Java's server has no page")
    server, client = with_tree(lab)
    zk.wait_for("HTTP", lambda: server.http("/"))
    users = {None: 403, "bob:wrong": 403, "bob:sécret": 200, "super:test": 200, "bob:a b": 401}
    assert {user: read(server, "/bob", user)[0] for user in users} == users
    assert read(server, "/bob", "bob:sécret")[1]["data"] == {"text": "for Bob"}
    assert read(server, "/bob/below")[1]["data"] == {"text": "for all"}
    assert read(server, "/nobody")[0] == 404
    # Who may not change an ACL does not see the hashes in it.
    both = [*WORLD, (ALL, "digest", digest("bob:sécret"))]
    put(client, "/both", b"", [(1, *who[1:]) for who in both])
    acl = read(server, "/both")[1]["acl"]
    assert [entry["who"] for entry in acl] == ["world:anyone", "digest:bob:x"]


def test_nobody_sees_nodes_unless_the_configuration_says_so(lab, kind):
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


def test_many_children_come_in_pages(lab, kind):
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


def test_nodes_in_the_browser(lab, page):
    """By keyboard; what clients have written stays text."""
    server, client = with_tree(lab)
    for n in range(250):
        put(client, f"/bob/below/{n:03}")
    zk.wait_for("HTTP", lambda: server.http("/"))
    open_page(page, server)

    def see(what, script):
        return zk.wait_for(f"the page to show {what}", lambda: page.value(script), 20, every=0.1)

    def arrive(name):
        """Its heading has the focus, so that it is read out."""
        see(name, f"document.activeElement === {NAME} && {NAME}.textContent === {name!r}")

    def follow(text):
        """Goes from link to link until there is one with this text."""
        for _ in range(400):
            page.press("Tab")
            if page.value("document.activeElement.textContent.trim()") == text:
                return page.press("Enter")
        raise AssertionError(f"no key leads to {text}")

    see("the way to the nodes", "document.getElementById('browse')?.hidden === false")
    follow("Look into the nodes")
    see("the root", "document.title === '/'")
    follow("<i>node")
    arrive("<i>node")
    assert "<script>" in page.value(DATA)
    assert page.value("document.title") == "/<i>node"
    follow("Root")
    arrive("/")
    follow("binary")
    arrive("binary")
    assert page.value(DATA).split() == ["0000", "00", "01", "41", "..A"]
    follow("Root")
    arrive("/")
    follow("bob")
    arrive("bob")
    see("a refusal", "document.getElementById('problem').textContent.includes('may not read')")
    follow("Log in")
    for text in ("bob", "sécret"):
        page.press("Tab")
        page.type(text)
    page.press("Enter")
    see("Bob's data", f"{DATA} === 'for Bob'")
    follow("below")
    arrive("below")
    count = "document.querySelectorAll('#children a').length"
    assert page.value(count) == 200
    follow("Show more")
    see("all children", f"{count} === 250 && document.activeElement.textContent === '200'")
    for width in (1100, 360):
        page.resize(width)
        assert not page.value(TOO_WIDE), width
    check_quiet(page)


def check_quiet(page):
    """Nothing was forbidden or went wrong in the browser, and it asked nobody but our servers."""
    asked, complaints = set(), []
    for event in page.events:
        if event["method"] == "Network.requestWillBeSent":
            scheme, rest = event["params"]["request"]["url"].split(":", 1)
            asked |= {rest.split(":")[0]} if scheme != "data" else set()
        elif event["method"] == "Log.entryAdded":
            # That a server does not answer is expected.
            complaints += [e for e in event["params"].values() if e["source"] != "network"]
        elif event["method"] == "Runtime.exceptionThrown":
            complaints.append(event["params"])
    assert (asked, complaints) == ({"//127.0.0.1"}, [])
