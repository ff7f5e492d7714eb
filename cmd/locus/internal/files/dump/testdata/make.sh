#!/usr/bin/env bash
# Writes the dumps in this directory with the real programs, which must be on PATH: etcd, consul, mongod with the
# MongoDB database tools, and PostgreSQL. The data is in this script, source.json, source.sql and hashed.sql. The
# servers listen on loopback only. PostgreSQL refuses to run as root. versions.txt records the programs that wrote the
# files.
set -euo pipefail
cd "$(dirname "$0")"
tmp=$(mktemp -d)
trap 'kill $(jobs -p); wait; rm -rf "$tmp"' EXIT
await() { for _ in $(seq 200); do "$@" >/dev/null 2>&1 && return; sleep 1; done; return 1; }

etcd --data-dir "$tmp/etcd" --listen-client-urls http://127.0.0.1:23791 --advertise-client-urls http://127.0.0.1:23791 \
  --listen-peer-urls http://127.0.0.1:23801 >"$tmp/etcd.log" 2>&1 &
consul agent -dev -bind 127.0.0.1 -client 127.0.0.1 -hcl 'disable_update_check = true' \
  -hcl 'ports { http = 28501, server = 28301, serf_lan = 28302, serf_wan = -1, dns = -1, grpc = -1 }' >"$tmp/consul.log" 2>&1 &
mkdir "$tmp/mongo"
mongod --dbpath "$tmp/mongo" --bind_ip 127.0.0.1 --port 27117 --nounixsocket >"$tmp/mongo.log" 2>&1 &
initdb -N -E UTF8 --no-locale -U postgres "$tmp/pg" >/dev/null
postgres -D "$tmp/pg" -h '' -k "$tmp" -F >"$tmp/pg.log" 2>&1 &

export ETCDCTL_ENDPOINTS=127.0.0.1:23791
await etcdctl put /app/mode fast
etcdctl put /app/empty ''
printf '\0\377\n' | etcdctl put $'bin\377\001'
etcdctl put /app/leader n1 --lease "$(etcdctl lease grant 3600 | cut -d' ' -f2)"
etcdctl get --prefix '' -w json >etcd.json
etcdctl get --prefix '' -w json --limit 3 >etcd-limit.json
etcdctl get --prefix '' -w json --keys-only >etcd-keys-only.json
etcdctl get --prefix none -w json >etcd-empty.json

export CONSUL_HTTP_ADDR=127.0.0.1:28501
await consul kv put app/mode fast
consul kv put app/
consul kv put -base64 -flags 18446744073709551615 'app/é <bin>' AP8K
consul kv export >consul.json
curl -sf "http://$CONSUL_HTTP_ADDR/v1/kv/?recurse" >consul-api.json

mongo=(--quiet --host 127.0.0.1:27117 -d shop -c things)
await mongoimport "${mongo[@]}" --drop --maintainInsertionOrder source.json
mongoexport "${mongo[@]}" >mongo-relaxed.json
mongoexport "${mongo[@]}" --jsonFormat canonical >mongo-canonical.json
mongoexport "${mongo[@]}" --jsonArray --pretty >mongo-array.json
mongodump "${mongo[@]}" -o - >mongo.bson
mongodump "${mongo[@]}" --gzip -o "$tmp/dump" && cp "$tmp/dump/shop/things.bson.gz" mongo.bson.gz
mongodump "${mongo[@]}" --archive=mongo.archive

export PGHOST=$tmp PGUSER=postgres
await psql -c 'SELECT 1'
psql -q -v ON_ERROR_STOP=1 -f source.sql
pg_dump -O >pg.sql
pg_dump -O -t cities --inserts >pg-inserts.sql
pg_dump -O -t cities --data-only >pg-data-only.sql
pg_dump -O -t cities -Fc >pg.custom
psql -c 'COPY kinds (id, note) TO STDOUT' >pg-copy.tsv
psql -At -c 'SELECT to_jsonb(kinds) FROM kinds' >pg-kinds.jsonl
createdb hashed
psql -q -v ON_ERROR_STOP=1 -d hashed -f hashed.sql
pg_dump -O -E LATIN1 hashed >pg-hashed-latin1.sql

for program in etcd consul mongod mongodump pg_dump; do "$program" --version | sed -n 1p; done >versions.txt
