"""Shared by the interop tests: servers, clients, certificates, networks and fault injection."""

import sys
from pathlib import Path

# The wire protocol codec, `wire`, is kept beside the recordings that it made.
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "golden"))
