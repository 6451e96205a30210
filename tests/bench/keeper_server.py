"""Runs the standalone ClickHouse Keeper that chdb-core embeds, with its data in the given directory.
Prints its port on 127.0.0.1 once it serves."""

import signal
import sys

import chdb

connection = chdb.connect(f"{sys.argv[1]}?embedded_keeper=1")
# The engine lists its connection to Keeper only after it has used it.
connection.query("select count() from system.zookeeper where path = '/'")
port = connection.query("select port from system.zookeeper_connection", "TSV")
print(int(str(port)), flush=True)
signal.pause()
