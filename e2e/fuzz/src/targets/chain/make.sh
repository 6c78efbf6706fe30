#!/bin/sh
# Regenerates certificates.pem and discards the keys. Requires OpenSSL older than 3.2.
# The line before each certificate has its name. If it is good, the intermediates that it needs follow "needs".
set -eu
out=$(cd "$(dirname "$0")" && pwd)/certificates.pem work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work" && : >"$out"
key() { [ -e "$1.key" ] || openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256 -out "$1.key"; }
keep() { echo "# $1" | cat - "$name.crt" >>"$out"; }
root() { # LINE COMMON_NAME
	name=${1%% *} && key "$name"
	openssl req -new -x509 -days 30 -key "$name.key" -subj "/CN=$2" -out "$name.crt" && keep "$1"
}
by() { # ISSUER LINE EXTENSIONS [OPTION...]: without extensions it is of version 1
	issuer=$1 line=$2 name=${2%% *} extensions=$3 && shift 3 && key "$name"
	echo "$extensions" | tr ' ' '\n' >extensions
	openssl req -new -key "$name.key" -subj "/CN=$name" | openssl x509 -req -CA "$issuer.crt" -CAkey "$issuer.key" \
		-days 30 -out "$name.crt" ${extensions:+-extfile extensions} "$@" && keep "$line"
}
CA=basicConstraints=CA:TRUE POLICY=certificatePolicies=critical,1.2.3.4
openssl genrsa -out rsa.key 2048
root root root; root rsa rsa; root namesake root
by root 'old needs' ''
by root 'sha512 needs' '' -sha512
by rsa 'pss needs' '' -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max
by root plant "$CA,pathlen:1 $POLICY"
by plant 'policy needs plant' "$POLICY subjectAltName=DNS:a.example extendedKeyUsage=clientAuth,serverAuth"
by plant hall "$CA"
by hall 'deep needs hall plant' ''
by hall room "$CA"; by room too-deep ''
by old by-device ''
by policy by-leaf "$POLICY"
by namesake forged ''
by root ended "$CA" -days 0; by ended by-ended ''
by root over '' -days 0
by root mail "$CA extendedKeyUsage=emailProtection"; by mail by-mail ''
by root limited "$CA nameConstraints=permitted;DNS:a.example"; by limited outside "$POLICY subjectAltName=DNS:b.example"
by root critical '1.2.3.5=critical,ASN1:NULL'
by rsa sha1 '' -sha1
