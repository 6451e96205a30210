#!/usr/bin/env bash
# Licensed under the Apache License, Version 2.0; see LICENSE.
#
# Deletes old transaction logs and snapshots of the configured directories, keeping the newest
# COUNT (3 or more) snapshots and the logs that go with them: zkCleanup.sh [DATADIR] -n COUNT
# Without a configuration file, name the directories: zkCleanup.sh LOGDIR [SNAPDIR] -n COUNT

ZOOBIN="$(readlink -f "${BASH_SOURCE[0]}")"
ZOOBINDIR="$(cd "$(dirname "$ZOOBIN")" && pwd)"

if [ -e "$ZOOBINDIR/../libexec/zkEnv.sh" ]; then
  . "$ZOOBINDIR/../libexec/zkEnv.sh"
else
  . "$ZOOBINDIR/zkEnv.sh"
fi

# Apache's script splits its arguments again, so "-n 3" may be one.
if [ $# = 1 ]; then
  read -ra words <<< "$1"
  set -- "${words[@]}"
fi

require_ironkeeper
if [ ! -e "$ZOOCFG" ]; then
  echo "Configuration file not found: $ZOOCFG. Using the directories in the arguments" >&2
  exec "$IRONKEEPER" purge "$@"
fi
ZOODATADIR="$(setting dataDir)" || exit 1
if [ -z "$ZOODATADIR" ]; then
  echo "Unable to determine dataDir from $ZOOCFG" >&2
  exit 1
fi
# Without dataLogDir, Apache's script takes SNAPDIR from the arguments, and cron jobs pass it.
[ ! "$1" -ef "$ZOODATADIR" ] || shift
exec "$IRONKEEPER" purge "$(setting dataLogDir)" "$ZOODATADIR" "$@"
