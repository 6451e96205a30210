"""Runs the commands of the manual's page on backups, in containers. See harness/manual.py."""

import pytest

from harness.machines import run_page


@pytest.mark.long
@pytest.mark.parametrize("size", [4], indirect=True)
def test_backup_and_restore(machines):
    run_page("conf/docs/README.md", machines)
    run_page("conf/docs/backup-and-restore.md", machines)
