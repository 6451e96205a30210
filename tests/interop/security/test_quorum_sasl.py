"""SASL authentication between servers, in IronKeeper and mixed ensembles."""

import re
from pathlib import Path

import pytest

from harness import zk
from harness.ensembles import CONFIG, Loads, assert_one_tree, put, said, synced
from harness.operator_commands import run
from harness.quorum_sasl import ALL, STEPS, jaas_flags

# The log messages of IronKeeper and of Java for a rejected peer.
NOT_AUTHENTICATED = (
    "the peer did not use SASL, which quorum.auth.serverRequireSasl=true",
    "not trying to authenticate",
)
WRONG_PASSWORD = (
    'unknown user or wrong password for "zk"',
    "digest response format violation",
)


@pytest.mark.long("with-java")
@pytest.mark.parametrize("java", [(), (1, 3)], ids=["ours", "with-java"])
def test_rolling_upgrade_to_sasl(lab, quorum_kind, java):
    """Follows the steps of Apache's manual, under load."""
    kinds = [zk.JAVA if number in java else quorum_kind for number in (1, 2, 3)]
    ensemble = lab.ensemble(kinds, CONFIG, jaas_flags(lab.directory)).start_led_by_last()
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
def test_unauthenticated_peers_are_rejected(lab, quorum_kind, java):
    """One peer does not authenticate; another has the wrong password."""
    kinds = [zk.JAVA if number in java else quorum_kind for number in (1, 2, 3)]
    ensemble = lab.ensemble(kinds, CONFIG | ALL, jaas_flags(lab.directory))
    valid = (dict(ensemble[3].config), ensemble[3].flags)
    disabled = dict.fromkeys(ALL, "false")
    for name, lines, flags, reason in [
        ("anonymous", disabled, valid[1], NOT_AUTHENTICATED),
        ("wrong", {}, jaas_flags(lab.directory, "kept-too"), WRONG_PASSWORD),
    ]:
        ensemble[3].config, ensemble[3].flags = valid[0] | lines, flags
        ensemble.start_stopped()
        said(ensemble, *reason)
        ensemble[1].wait_serving()
        put(synced(ensemble[1]), "/" + name)
        assert ensemble[3].mode() is None, f"{name}: the peer joined the ensemble"
        ensemble[3].kill()
    ensemble[3].config, ensemble[3].flags = valid
    ensemble[3].start()
    assert_one_tree(ensemble, ["/anonymous", "/wrong"])
    logs = "".join(server.log.read_text() for server in ensemble if server.kind == zk.OURS)
    assert "kept-" not in logs, "a password was logged"


def test_check_reports_a_password_that_was_changed_in_one_section(lab, only_ours):
    server = lab.ensemble([zk.OURS] * 3, CONFIG | ALL)[1]
    for password in ("kept-secret", "changed"):
        report = run("check", *jaas_flags(lab.directory, password), server.config_file()).stdout
        assert ("Peers would reject this server's login" in report) == (password == "changed")


@pytest.mark.long
def test_java_rejoins_after_the_manuals_lock_down(lab, only_ours):
    page = (Path(__file__).parents[3] / "conf/docs/reference/sasl.md").read_text()
    steps = page.split("## Lock down a live ensemble")[1].split("\n## ")[0]
    keys = r"sessionRequire\w+|authProvider\.\w+|quorum\.auth\.\w+|fips-mode"
    lines = dict(re.findall(rf"[\s`]({keys})=([\w.]+)", steps))
    jaas = lab.directory / "jaas.conf"
    jaas.write_text("\n".join(re.findall(r"\w+ \{ .* \};", steps)))
    flags = [f"-Djava.security.auth.login.config={jaas}"]
    ensemble = lab.ensemble([zk.JAVA, zk.OURS, zk.OURS], CONFIG | lines, flags).start_led_by_last()
    assert ensemble[1].mode() == "follower"
