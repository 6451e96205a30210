#!/usr/bin/env bash
# Regenerates the keystores in stores/, all with the same key and certificate. Unlike real
# keystores, the PKCS12 files use a single key derivation iteration, so that tests open them
# quickly.
set -euo pipefail
cd "$(dirname "$0")"
mkdir -p stores
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -days 10000 \
  -keyout "$tmp/key" -out "$tmp/certificate" 2> /dev/null
store() { # FILE OPTIONS...
  openssl pkcs12 -export -inkey "$tmp/key" -in "$tmp/certificate" -passout pass:secret -iter 1 \
    -out "stores/$1" "${@:2}"
}
store new.p12
store old.p12 -legacy -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-RC2-40
store unsealed.p12 -nomac
rm -f stores/java.jks
keytool -importkeystore -srckeystore stores/new.p12 -srcstorepass secret -noprompt \
  -destkeystore stores/java.jks -deststoretype JKS -deststorepass secret 2> /dev/null
chmod 644 stores/*
