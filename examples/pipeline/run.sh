#!/usr/bin/env bash
# Devices -> three brokers -> a rule -> PostgreSQL. `make example-pipeline` runs this.
. "$(dirname "$0")/../common.sh"

# Debian installs the server binaries outside PATH.
for folder in /usr/lib/postgresql/*/bin; do PATH=$PATH:$folder; done
need mqtt-operator "run make example-pipeline"
for program in initdb postgres psql; do need $program "install PostgreSQL (apt install postgresql)"; done
unset "${!PG@}"
port=$(free_port 15432)
password=$(od -An -N16 -tx1 /dev/urandom | tr -d ' ')
export DUNLIN_STATE=$work/state

# PostgreSQL refuses to run as root.
mkdir -m 700 db manifests
as_owner=()
if [ "$(id -u)" = 0 ]; then
  chmod 711 . && chown nobody db
  as_owner=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups)
fi

psql=(psql -Xq -h "$work/db" -p "$port" -U postgres)
start_postgres() {
  "${as_owner[@]}" postgres -D db -h 127.0.0.1 -p "$port" -k "$work/db" >>postgres.log 2>&1 &
  postgres=$!
  await "${psql[@]}" -c 'SELECT 1'
}
report() {
  echo "$1 reports $2"
  mqtt-operator ctl publish --user "$1" "devices/$1/telemetry" "{\"temperature\": $2}" >/dev/null
}
has_rows() { [ "$("${psql[@]}" -Atc 'SELECT count(*) FROM hot')" = "$1" ]; }
query='SELECT device, temperature, at FROM hot ORDER BY at'
show_rows() {
  await has_rows "$1"
  say "$query"
  "${psql[@]}" -P pager=off -c "$query"
}

say "PostgreSQL and three brokers start"
"${as_owner[@]}" initdb -D db -U postgres -E UTF8 --no-locale --no-sync \
  --auth-local=trust --auth-host=scram-sha-256 >postgres.log 2>&1
start_postgres
"${psql[@]}" -v ON_ERROR_STOP=1 -f - -f "$example/schema.sql" <<<"CREATE USER mqtt PASSWORD '$password'"
cp "$example"/*.yaml manifests
sed -i "s/:5432/:$port/" manifests/rule.yaml
cat >manifests/secret.yaml <<EOF
apiVersion: v1
kind: Secret
metadata: {name: telemetry-db}
stringData: {username: mqtt, password: "$password"}
EOF
mqtt-operator local up -f manifests >dunlin.log 2>&1 &
await mqtt-operator local status --wait 20s

say "The rule keeps temperatures above 50"
report pump-1 21.5
report pump-1 63.5
report pump-2 71.5
show_rows 2

say "PostgreSQL stops, so the next message waits in the brokers"
stop "$postgres"
report pump-2 88.5
mqtt-operator ctl rule list

say "PostgreSQL starts again"
start_postgres
show_rows 3

linger \
  "$(command -v mqtt-operator) ctl publish --state $DUNLIN_STATE --user pump-1 devices/pump-1/telemetry '{\"temperature\": 99}'" \
  "${psql[*]} -c '$query'" \
  "\${EDITOR:-vi} $work/manifests/rule.yaml"
