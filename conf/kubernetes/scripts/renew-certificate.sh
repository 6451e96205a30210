#!/usr/bin/env bash
# Keeps the key and certificate in a pod's copy of a TLS secret up to date; the server reloads them.
#   renew-certificate.sh SECRET COPY HOSTNAME
# A secret changes in all pods at about the same time, and the probes use the copy too. So a
# certificate that does not work with the pod's CA must never get there.
set -uo pipefail

secret=$1 copy=$2 host=$3
candidate=$copy.new

# Prints why a member with this hostname could not use the candidate, and then fails.
check_candidate() {
  local report objections='Peers would reject|This server does not trust'
  echo 1 > "$candidate/myid"
  cat > "$candidate/zoo.cfg" << END
dataDir=$candidate
initLimit=1
syncLimit=1
standaloneEnabled=false
admin.enableServer=false
server.1=$host:2889:3889
sslQuorum=true
ssl.quorum.keyStore.location=$candidate/keystore.pem
ssl.quorum.trustStore.location=$copy/ca.crt
ssl.quorum.trustStore.type=PEM
ssl.quorum.hostnameVerification=true
ssl.quorum.clientHostnameVerification=false
END
  report=$(env -i "$(type -P ironkeeper)" check "$candidate/zoo.cfg" 2>&1)
  # The check of the pod's other secret may have the same ports open.
  ! grep -P "^Error: (?!Address already in use)|^Warning: ($objections)" <<< "$report" &&
    [[ $report == *"The server would "* ]]
}

renew() {
  local key problem
  # The kubelet replaces a secret by switching a link, so the link is resolved only once.
  key=$(realpath "$secret/tls.key") || return
  install -D -m 600 -t "$candidate" "${key%/*}"/{tls.key,tls.crt,ca.crt} || return
  awk 1 "$candidate"/tls.{key,crt} > "$candidate/keystore.pem" || return
  if ! problem=$(check_candidate); then
    # A changed ca.crt is no fault in itself: the CA may have been renewed with the same key.
    cmp -s {"$candidate","$copy"}/ca.crt ||
      echo "ca.crt has changed. Follow 'Replace a CA' in the manual's page on Kubernetes"
    echo "$problem"
    return 1
  fi
  mv "$candidate/keystore.pem" "$copy.pem" && mv "$candidate"/tls.{key,crt} "$copy"
}

# A failure is retried: the certificate may not be valid yet by this node's clock.
reported=''
while true; do
  if [[ $(< "$secret/tls.crt") == "$(< "$copy/tls.crt")" ]]; then
    reported=''
  elif reason=$(renew 2>&1); then
    echo "Certificate renewed from $secret"
  elif [[ $reason != "$reported" ]]; then
    echo "Certificate not renewed from $secret: $reason" >&2
    reported=$reason
  fi
  sleep 30
done
