#!/usr/bin/env bash
# Checks the server in this container:
#   docker-healthcheck.sh live    its client port accepts connections, even without a quorum
#   docker-healthcheck.sh ready   it serves clients, and is standalone or a member
#   docker-healthcheck.sh ready SECONDS
#                                 also, it leads, or the first such check was that long ago. The
#                                 time of that check is kept in ZOO_RUN_DIR

check=${1:-} delay=${2:-}
ZOOBINDIR=$(dirname "$(type -P zkServer.sh)")
. "$ZOOBINDIR/zkEnv.sh"

# A new pod has a new address. Until DNS caches forget the old one, its peers cannot connect to it,
# so it would be of no use in the next election. No lookup can show that all caches have expired.
seconds_left() {
  local first_check=${ZOO_RUN_DIR:?}/first-check
  [[ -e $first_check ]] || touch "$first_check" || return
  echo $(($(stat -c %Y "$first_check") + delay - EPOCHSECONDS))
}

case $check in
  live)
    status=$(zkServer.sh status 2>&1) && exit
    echo "$status"
    [[ $status =~ port\ found:\ ([0-9]+)\.\ Client\ address:\ ([^ ]+)\.\  ]] &&
      : < "/dev/tcp/$(tr -d '[]' <<< "${BASH_REMATCH[2]}")/${BASH_REMATCH[1]}"
    ;;
  ready)
    left=0
    [[ -z $delay ]] || left=$(seconds_left) || exit 1
    status=$(zkServer.sh status 2>&1) || { echo "$status"; exit 1; }
    echo "$status"
    # A quorum has connected to a leader. Its clients need it at once after a restart of all pods.
    if ((left > 0)) && [[ ! $status =~ Mode:\ (leader|standalone) ]]; then
      echo "Waiting $left s for DNS caches to forget this server's previous address"
      exit 1
    fi
    require_ironkeeper
    membership=$(setting dynamicConfigFile)
    [[ -z $membership ]] || grep "^server\.$(tr -dc 0-9 < "$(setting dataDir)/myid")=" "$membership"
    ;;
  *)
    echo "Usage: $0 live|ready [SECONDS]" >&2
    false
    ;;
esac || exit 1
