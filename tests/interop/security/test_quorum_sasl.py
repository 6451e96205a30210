"""Servers that log in to each other by SASL: ours, Java's, and both."""

import pytest

from harness import zk
from harness.ensembles import CONFIG, Loads, assert_one_tree, put, said, synced
from harness.quorum_sasl import ALL, STEPS, users

# Who is turned away, in the words of both.
SILENT = (
    "it does not log in by SASL, as quorum.auth.serverRequireSasl=true",
    "not trying to authenticate",
)
WRONG = ('user "zk" is unknown, or has another password', "digest response format violation")


@pytest.mark.parametrize("java", [(), (1, 3)], ids=["ours", "with-java"])
def test_change_over(lab, quorum_kind, long, java):
    """Server by server, and step by step as Java's manual has it, while clients write."""
    if java and not long:
        pytest.skip("only in the long form")
    kinds = [zk.JAVA if number in java else quorum_kind for number in (1, 2, 3)]
    ensemble = lab.ensemble(kinds, CONFIG, users(lab.directory)).start_led_by_last()
    with Loads(ensemble) as loads:
        for step in STEPS:
            for server in ensemble:
                server.stop()
                server.config |= step
                server.start()
                loads.advance()
        loads.assert_nobody_lost()
    assert_one_tree(ensemble, loads.acknowledged())


@pytest.mark.parametrize("java", [(), (1, 2)], ids=["ours", "with-java"])
def test_who_is_kept_out(lab, quorum_kind, java):
    """Who does not log in, and who has another password."""
    kinds = [zk.JAVA if number in java else quorum_kind for number in (1, 2, 3)]
    ensemble = lab.ensemble(kinds, CONFIG | ALL, users(lab.directory))
    right = (dict(ensemble[3].config), ensemble[3].flags)
    none = dict.fromkeys(ALL, "false")
    for name, lines, flags, reason in [
        ("silent", none, right[1], SILENT),
        ("wrong", {}, users(lab.directory, "kept-too"), WRONG),
    ]:
        ensemble[3].config, ensemble[3].flags = right[0] | lines, flags
        for server in ensemble:
            if not server.alive:
                server.start(wait=False)
        said(ensemble, *reason)
        ensemble[1].wait_serving()
        put(synced(ensemble[1]), "/" + name)
        assert ensemble[3].mode() is None, f"{name}: it takes part"
        ensemble[3].kill()
    ensemble[3].config, ensemble[3].flags = right
    ensemble[3].start()
    assert_one_tree(ensemble, ["/silent", "/wrong"])
    logs = "".join(server.log.read_text() for server in ensemble if server.kind == zk.OURS)
    assert "kept-" not in logs, "a password"
