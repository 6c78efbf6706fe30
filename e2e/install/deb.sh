#!/usr/bin/env bash
# Tests the Debian package in a node of a kind cluster, which is a Debian with systemd.
#   e2e/install/deb.sh PACKAGE.deb NODE
set -euo pipefail
. "$(dirname "$0")/expect.sh"
package=$1 node=$2
address=$(docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$node")
work=$(mktemp -d)
there() { docker exec "$node" "$@"; }
put() { docker exec --interactive "$node" sh -c 'cat >"$1"' - "$1"; }
unit() { there systemctl show --value --property "$1" dunlin-broker; }
trap '[ $? = 0 ] || there journalctl --no-pager --lines 30 --unit dunlin-broker; rm -rf "$work"' EXIT
add_user() { mosquitto_passwd -b "$work/passwords" "$1" secret && put /etc/mosquitto/passwords <"$work/passwords"; }
retained() { mosquitto_sub -h "$address" -u "$1" -P secret -t pressure -C 1 -W 10; }

there mkdir -p /etc/mosquitto
put /etc/mosquitto/mosquitto.conf <<-X
	listener 1883
	password_file /etc/mosquitto/passwords
	persistence true
	persistence_location /var/lib/mosquitto/
	pid_file /run/mosquitto/mosquitto.pid
	log_dest file /var/log/mosquitto/mosquitto.log
X
install -m 600 /dev/null "$work/passwords"
add_user pump
put /root/broker.deb <"$package"

there dpkg --install /root/broker.deb >/dev/null
expect "the installation starts nothing" inactive "$(unit ActiveState)"
there systemctl enable --quiet --now dunlin-broker
mosquitto_pub -h "$address" -u pump -P secret -t pressure -m 3.2 -q 1 --retain
expect "the broker serves when systemd says so" 3.2 "$(retained pump)"
first=$(unit MainPID)
expect "it runs as mosquitto" "$(there id -u mosquitto)" "$(there awk '/^Uid/ {print $2}' "/proc/$first/status")"

add_user valve
there systemctl reload mosquitto
eventually retained valve
expect "a reload under Mosquitto's name admits a new user without a restart" "$first" "$(unit MainPID)"

there dpkg --install /root/broker.deb >/dev/null
expect_other "an upgrade restarts the broker" "$first" "$(unit MainPID)"
expect "an upgrade keeps the messages" 3.2 "$(retained pump)"

there dpkg --purge dunlin-broker >/dev/null 2>&1
expect "removal stops the broker" inactive "$(unit ActiveState)"
expect "removal gives Mosquitto's name back" "" "$(there find /etc/systemd/system -name mosquitto.service)"
expect "removal keeps the data" dunlin "$(there ls /var/lib/mosquitto)"
