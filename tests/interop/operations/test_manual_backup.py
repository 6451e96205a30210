"""Runs the commands of the manual's pages on backups, in containers. See harness/manual.py."""

import pytest

from harness.machines import run_page, set_up


@pytest.mark.long
@pytest.mark.parametrize("size", [4], indirect=True)
def test_backup_and_restore(machines):
    set_up(machines)
    run_page("conf/docs/guide/back-up.md", machines)
    run_page("conf/docs/reference/backup-and-restore.md", machines)
    run_page("conf/docs/reference/second-site.md", machines)
