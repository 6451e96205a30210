#!/usr/bin/env bash
# Regenerates revocation/: a CA, two certificates that it signed (bob and eve), an empty CRL, a CRL
# that revokes eve, an OCSP request for eve, and an OCSP response that covers both.
set -euo pipefail
cd "$(dirname "$0")"
rm -rf revocation
mkdir revocation
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
exec 2> /dev/null

key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
openssl req -x509 "${key[@]}" -subj /CN=authority -days 36500 -keyout "$tmp/ca.key" -out "$tmp/ca"
touch "$tmp/index"
cat > "$tmp/config" << END
[ca]
default_ca = test
[test]
database = $tmp/index
default_md = sha256
END
crl() { # FILE
  openssl ca -config "$tmp/config" -keyfile "$tmp/ca.key" -cert "$tmp/ca" -gencrl -crldays 36500 |
    openssl crl -outform DER -out "revocation/$1"
}
cat > "$tmp/extensions" << END
crlDistributionPoints = URI:http://ca.example/list, URI:file:///list
authorityInfoAccess = OCSP;URI:http://ca.example/ask
END
for name in bob eve; do
  openssl req "${key[@]}" -subj "/CN=$name" -keyout "$tmp/key" |
    openssl x509 -req -CA "$tmp/ca" -CAkey "$tmp/ca.key" -days 36500 \
      -extfile "$tmp/extensions" -out "$tmp/$name"
  openssl x509 -in "$tmp/$name" -outform DER -out "revocation/$name.der"
done
openssl x509 -in "$tmp/ca" -outform DER -out revocation/authority.der
serial() { openssl x509 -in "$tmp/$1" -noout -serial | cut -d= -f2; }
crl empty.der
printf 'V\t991231000000Z\t\t%s\tunknown\t/CN=bob\n' "$(serial bob)" > "$tmp/index"
printf 'R\t991231000000Z\t200101000000Z\t%s\tunknown\t/CN=eve\n' "$(serial eve)" >> "$tmp/index"
crl list.der
ocsp_request() { openssl ocsp -issuer "$tmp/ca" -no_nonce "$@"; }
ocsp_request -cert "$tmp/eve" -reqout revocation/question.der
ocsp_request -cert "$tmp/bob" -cert "$tmp/eve" -reqout "$tmp/request"
openssl ocsp -index "$tmp/index" -rsigner "$tmp/ca" -rkey "$tmp/ca.key" -CA "$tmp/ca" \
  -reqin "$tmp/request" -respout revocation/answer.der -ndays 36500 > /dev/null
