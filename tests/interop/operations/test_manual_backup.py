"""Runs the commands of the manual's pages on backups, in containers. See harness/manual.py."""

import pytest

from harness.machines import run_page, set_up, with_backup_host


@pytest.mark.long
@pytest.mark.parametrize("size", [5], indirect=True)
def test_backup_and_restore(machines):
    set_up(machines)
    run_page("conf/docs/guide/back-up.md", with_backup_host(machines, "zoo5"))
    log = machines["zoo5"].run(
        "systemctl is-active zookeeper-backup; journalctl -u zookeeper-backup"
    )
    assert "Backup stopped" in log and "Failed" not in log, log
    run_page("conf/docs/reference/backup-and-restore.md", machines)
    run_page("conf/docs/reference/second-site.md", machines)
