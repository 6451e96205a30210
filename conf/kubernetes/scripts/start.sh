#!/usr/bin/env bash
# Prepares a pod of the chart, and runs a command through the image's entrypoint. The server list
# is a file and not a variable, so that changing replicaCount restarts no pod.
set -euo pipefail

fail() {
  echo "Error: $1" >&2
  exit 2
}

quoted() {
  local text=${1//\\/\\\\}
  printf '"%s"' "${text//\"/\\\"}"
}

section() { # NAME OPTIONS
  printf '%s { org.apache.zookeeper.server.auth.DigestLoginModule required %s; };\n' "$@"
}

login_section() { # NAME USER PASSWORD-FILE
  local password
  password=$(< "$3")
  [[ -n $password ]] || fail "$3 has an empty password"
  section "$1" "username=$(quoted "$2") password=$(quoted "$password")"
}

users_section() { # NAME USERS PASSWORDS-FILE
  local users passwords options='' i
  IFS=',; ' read -r -a users <<< "$2"
  IFS=',; ' read -r -a passwords <<< "$(< "$3")"
  ((${#users[@]} == ${#passwords[@]})) || fail "$3 must have one password for each of: $2"
  for i in "${!users[@]}"; do
    [[ -n ${passwords[i]} ]] || fail "$3 has an empty password for ${users[i]}"
    options+=" $(quoted "user_${users[i]}")=$(quoted "${passwords[i]}")"
  done
  section "$1" "$options"
}

{
  if [[ -n ${CLIENT_USER:-} ]]; then
    login_section Client "$CLIENT_USER" /secrets/auth-client/client-password
    users_section Server "${CLIENT_USERS:?}" /secrets/auth-client/server-password
  fi
  if [[ -n ${QUORUM_USER:-} ]]; then
    login_section QuorumLearner "$QUORUM_USER" /secrets/auth-quorum/quorum-learner-password
    users_section QuorumServer "${QUORUM_USERS:?}" /secrets/auth-quorum/quorum-server-password
  fi
} > /run/zookeeper/jaas.conf

# The server reloads files that change, and must not combine this key with a later CA. The kubelet
# replaces a secret by switching a link, so the link is resolved only once.
for secret in /secrets/tls-{client,quorum}; do
  [[ -d $secret ]] || continue
  copy=/run/zookeeper/${secret##*/}
  key=$(realpath "$secret/tls.key")
  install -D -m 600 -t "$copy" "${key%/*}"/{tls.key,tls.crt,ca.crt}
  awk 1 "$copy"/tls.{key,crt} > "$copy.pem"
done

port=2181
if [[ -d /secrets/tls-client ]]; then
  port=3181
  export CLIENT_JVMFLAGS="-Dzookeeper.client.secure=true ${CLIENT_JVMFLAGS:-}"
fi

# A job has no POD_NAME. Its commands find the ensemble through the first server's configuration.
own_line=$(grep -F -m 1 "=${POD_NAME:+$POD_NAME.}" /chart/servers) ||
  fail "$POD_NAME is beyond replicaCount. Scale with 'helm upgrade'"
own_key=${own_line%%=*}
ZOO_MY_ID=${own_key#server.}
ZOO_SERVERS=$(< /chart/servers)
ZOO_JOIN=$(sed "s/.*=//; s/:.*/:$port/" /chart/servers | paste -s -d ,)
export ZOO_MY_ID ZOO_SERVERS ZOO_JOIN
mkdir -p "$ZOO_DATA_DIR"
if [[ $1 == zkServer.sh ]]; then
  # Helm does not show the notes of a parent chart's dependency.
  [[ ! -s /chart/ignored-values ]] ||
    echo "Warning: the chart ignores these values: $(< /chart/ignored-values)" >&2
  # A removed pod may be evicted and created again before the upgrade deletes it.
  if [[ -s /target/replicas ]] && ((${POD_NAME##*-} >= $(< /target/replicas))); then
    echo "$POD_NAME is beyond the replicaCount of the last upgrade, so it does not add itself"
    : > "/run/zookeeper/joined-$ZOO_MY_ID"
  fi
  # Once per pod: a restarted container may have an outdated server list.
  if [[ $POD_NAME == *-0 && ! -e /run/zookeeper/members-checked ]]; then
    { bash /chart/remove-surplus.sh && : > /run/zookeeper/members-checked; } &
  fi
  own_address=${own_line#*=}
  for secret in /secrets/tls-{client,quorum}; do
    [[ -d $secret ]] || continue
    bash /chart/renew-certificate.sh "$secret" "/run/zookeeper/${secret##*/}" "${own_address%%:*}" &
  done
fi
exec /docker-entrypoint.sh "$@"
