#!/usr/bin/env bash
# Licensed under the Apache License, Version 2.0; see LICENSE.
#
# Prepares the configured directories for a new server: empties version-2 in both, writes myid, and
# creates the file 'initialize', which tells the server that an empty database is expected.

ZOOBIN="$(readlink -f "${BASH_SOURCE[0]}")"
ZOOBINDIR="$(cd "$(dirname "$ZOOBIN")" && pwd)"

if [ -e "$ZOOBINDIR/../libexec/zkEnv.sh" ]; then
  . "$ZOOBINDIR/../libexec/zkEnv.sh"
else
  . "$ZOOBINDIR/zkEnv.sh"
fi

usage() {
  cat << END
usage: $0 <parameters>
  Optional parameters:
     -h, --help          Display this message
     --configfile=FILE   ZooKeeper config file (default: $ZOOCFG)
     --myid=#            Set the myid to be used, if any (1-255)
     --force             Force creation of the data/txnlog dirs
END
  exit 1
}

# Fails if there is data in a directory already.
refuse_data() { # NAME DIRECTORY
  if [ -d "$2/version-2" ]; then
    echo "ZooKeeper $1 directory already exists at $2 (or use --force to force re-initialization)"
    exit 1
  fi
}

# Succeeds if a server holds the lock of a directory, or of a file.
is_locked() { # PATH
  [ -r "$1" ] || return 1
  # The lock service of NFS may never answer.
  timeout 5 flock -sn 9 9< "$1" 2> /dev/null
  case $? in
    1) return 0 ;;
    # One of the two programs is not installed.
    127) grep -qs "FLOCK.*:$(stat -Lc %i "$1") " /proc/locks ;;
    *) return 1 ;;
  esac
}

# Succeeds if the pid file names a running Java server, which takes no lock.
java_is_running() { # DATADIR
  local pid
  pid="$(cat "${ZOOPIDFILE:-$1/zookeeper_server.pid}" 2> /dev/null)" &&
    grep -qsaE 'QuorumPeerMain|ZooKeeperServerMain' "/proc/$pid/cmdline"
}

# Fails if a server uses the directories. One that is shutting down gets two seconds to exit.
refuse_running() { # DATADIR DATALOGDIR
  local remedy
  for _ in {1..10}; do
    if is_locked "$1/version-2" || is_locked "$2/version-2" || java_is_running "$1"; then
      remedy=
    elif is_locked "$1/version-2/.lock" || is_locked "$2/version-2/.lock"; then
      remedy=". If its host has failed, make sure that it is powered off, and delete"
      remedy+=" version-2/.lock in dataDir and dataLogDir"
    else
      return 0
    fi
    sleep 0.2
  done
  echo "ZooKeeper server is running on $1: nothing was changed. Stop the server first$remedy" >&2
  exit 1
}

# Fails if another user's configuration points root to a directory that is not meant for data.
refuse_unrelated() { # DIRECTORY
  local writer owner
  writer="$(other_writer "$ZOOCFG")"
  [ -n "$writer" ] && [ ! -e "$1/version-2" ] && [ ! -e "$1/myid" ] || return 0
  owner="$(as_owner "$1" sh -c 'id -u')"
  [ "${writer%:*}" != "$owner" ] || return 0
  [ -n "$(find "$1/" -mindepth 1 -maxdepth 1 ! -name lost+found \
    ! -name ironkeeper.running 2>&1)" ] || return 0
  echo "Not a data directory: $1 is named in a configuration that UID ${writer%:*} can change. If \
the path is right, create it as an empty directory of the server's user" >&2
  exit 1
}

# Runs shell code in a directory, which it creates, as the owner. The code gets MYID as $1.
run_in() { # DIRECTORY CODE
  as_owner "$1" sh -eCc "mkdir -p \"\$2\"; cd -P \"\$2\"; $2" sh "$MYID" || exit 1
}

# Takes out what a server left, and nothing else. version-2 may be a mount point, or belong to root.
empty() { # DIRECTORY
  if [ -d "$1/version-2" ] && [ ! -L "$1/version-2" ]; then
    run_in "$1/version-2" 'find . -mindepth 1 -maxdepth 1 ! -name lost+found -exec rm -rf {} +'
  fi
  run_in "$1" 'rm -f myid initialize; rm -rf version-2 2> /dev/null || :; mkdir -p version-2'
  # The server looks for the mark where its logs are.
  run_in "$1" ': > initialize'
}

initialize() {
  if [ ! -e "$ZOOCFG" ]; then
    echo "Unable to find config file at $ZOOCFG"
    exit 1
  fi
  build_ironkeeper "$ZOOCFG"
  local datadir datalogdir
  datadir="$(setting dataDir)" || exit 1
  datalogdir="$(setting dataLogDir)"
  if [ -z "$datadir" ]; then
    echo "Unable to determine dataDir from $ZOOCFG"
    exit 1
  fi

  refuse_unrelated "$datadir"
  refuse_unrelated "$datalogdir"
  if [ -n "$FORCE" ]; then
    refuse_running "$datadir" "$datalogdir"
    echo "Force enabled, data/txnlog directories will be re-initialized"
  else
    refuse_data data "$datadir"
    refuse_data txnlog "$datalogdir"
  fi
  empty "$datadir"
  empty "$datalogdir"

  if [ -n "$MYID" ]; then
    echo "Using myid of $MYID"
    run_in "$datadir" "echo \"\$1\" > myid"
  else
    echo "No myid provided, be sure to specify it in $datadir/myid if using non-standalone"
  fi
  if [[ "$datadir" != /* || "$datalogdir" != /* ]]; then
    echo "Relative data directory: start the server in $PWD" >&2
  fi
}

FORCE=
MYID=
while [ -n "$1" ]; do
  case "$1" in
    --configfile)
      ZOOCFG="$2"
      shift
      ;;
    --configfile=?*)
      ZOOCFG="${1#*=}"
      ;;
    --myid)
      MYID="$2"
      shift
      ;;
    --myid=?*)
      MYID="${1#*=}"
      ;;
    --force)
      FORCE=1
      ;;
    -h | --help)
      usage
      ;;
    *)
      echo "Unknown option: $1"
      usage
      ;;
  esac
  shift
done
initialize
