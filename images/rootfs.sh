#!/usr/bin/env bash
# Prepares an image's root file system: the binary, its shared libraries, a CA bundle and a non-root user.
#   images/rootfs.sh BINARY DIR [CROSS_COMPILER]   the compiler finds the libraries of another architecture
set -euo pipefail
binary=${1:?usage: images/rootfs.sh BINARY DIR} root=${2:?usage: images/rootfs.sh BINARY DIR} cross=${3:-}
[ -x "$binary" ] || { echo "$binary is not there: run 'make build' first" >&2; exit 1; }
"$(dirname "$0")/has-console.sh" "$binary"

# COPY keeps the modes, and the image's user owns none of these files.
umask 022
rm -rf "$root"
mkdir -p "$root"/{usr/local/bin,etc/ssl/certs,tmp,var/lib/dunlin}
# Symbol names would be up to half of the image.
install -m 755 --strip --strip-program "${cross%gcc}strip" "$binary" "$root/usr/local/bin/$(basename "$binary")"

# The loader and each library. The image has no ld.so.cache, so the libraries go beside libc, where the loader searches by default.
if [ -z "$cross" ]; then
	libc=$(ldd "$binary" | awk '$1 == "libc.so.6" { print $3 }')
	ldd "$binary" | while read -r name _ path _; do
		case $name in
		/*) install -D -m 755 "$name" "$root$name" ;;
		lib*) install -D -m 755 "$path" "$root${libc%/*}/$name" ;;
		esac
	done
else
	loader=$(readelf --program-headers "$binary" | sed -n 's/.*interpreter: \(.*\)]/\1/p')
	for library in "$loader" $(readelf --dynamic "$binary" | sed -n 's#.*NEEDED.*\[\(.*\)]#/lib/\1#p'); do
		install -D -m 755 "$("$cross" -print-file-name="${library##*/}")" "$root$library"
	done
fi
# The distribution's public CAs, where they are apart from those that the host's administrator has added.
bundle=$root/etc/ssl/certs/ca-certificates.crt
for source in '/usr/share/ca-certificates/mozilla/*.crt' /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/certs/ca-certificates.crt; do
	[ -s "$bundle" ] || compgen -G "$source" | LC_ALL=C sort | xargs -r -d '\n' awk 1 >"$bundle" || true
done
[ -s "$bundle" ] || { echo "no CA certificates found: install the package ca-certificates" >&2; exit 1; }
echo 'dunlin:x:10001:10001:dunlin:/var/lib/dunlin:/sbin/nologin' >"$root/etc/passwd"
echo 'dunlin:x:10001:' >"$root/etc/group"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
chmod 1777 "$root/tmp"
chown -R 10001:10001 "$root/var/lib/dunlin" 2>/dev/null || true
