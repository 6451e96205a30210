#!/usr/bin/env bash
# Removes the members that have no pod, because the volumes come from a release with more replicas.
# While they count as voters, the disruption budget does not protect the quorum.
set -euo pipefail

# By default, the commands would also wait for the names of the missing pods to resolve.
options=(--server "${ZOO_JOIN:?}" --config "${ZOO_DATA_DIR:?}/conf/zoo.cfg"
  --user super --password-file /secrets/superuser/super-password)
has_warned=false

# Fails while it has to be repeated.
remove_surplus() {
  local members status=0 first_host id address state surplus=()
  members=$(ironkeeper member list "${options[@]}" 2> /dev/null) || status=$?
  first_host=$(sed 's/.*=//; s/:.*//; q' /chart/servers)
  while read -r id address state; do
    [[ $address == "${first_host%%-0.*}"-+([0-9])."${first_host#*.}":* ]] || continue
    ! grep -q "^server\.$id=" /chart/servers || continue
    # It has a pod, so the server list is about to change.
    [[ $state == *unreachable ]] || return 1
    surplus+=("$id")
  done <<< "$members"
  # Exit code 6: there is a quorum, but a member is down.
  if [[ $status != [06] ]]; then
    if ((${#surplus[@]} > 0)) && ! $has_warned; then
      echo "Waiting for a quorum, to remove the servers that have no pod: ${surplus[*]}. If it" \
        "needs them, raise replicaCount, and then lower it"
      has_warned=true
    fi
    return 1
  fi
  ((${#surplus[@]} == 0)) || ironkeeper member remove "${options[@]}" "${surplus[@]}"
}

until remove_surplus; do sleep 2; done
