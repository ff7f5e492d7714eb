#!/usr/bin/env bash
# Writes the data directories that TestOpensReleased opens: make.sh BINARY, with a locus built from the released commit.
# One node was stopped in order, the other was killed. Beside each directory stands what the node itself told of its records.
#
# make.sh BINARY ../format2, with a locus of cluster version 2, writes them with a job and a message. Only that of the killed
# node is kept. make.sh BINARY ../format3, with one of version 3, adds a schedule, a trigger and a window job.
# make.sh BINARY ../format4 adds the rules of a keyspace, and a store that has left. make.sh BINARY ../format5 has instead
# the job of a query, which is paused after its first rows. make.sh BINARY ../format6 has instead transactions over two ranges,
# among which the node is killed. Whether that leaves locks and undelivered writes is chance, and likely. TestOpensReleased fails
# without a lock of a transaction that has not committed. make.sh BINARY ../format7 has instead a record that was deleted when it
# expired, and one that expires after the node is killed. make.sh BINARY ../format8 has instead a procedure that was called once.
# make.sh BINARY ../format9 has instead merged ranges, the last of them just before the kill, and a keyspace that was replaced.
# make.sh BINARY ../format10 has instead a user with a grant and a token. make.sh BINARY ../format11 has instead a window with
# exact aggregates, and the paused job of a query with a condition on groups. format11/4295ca58 is the killed directory
# of the same run with the binary of that release. make.sh BINARY ../format12 has the same content, because version 12
# stores nothing new. make.sh BINARY ../format13 has instead a keyspace above its quota, a deleted job, and a user with a
# pattern and a token for monitoring. make.sh BINARY ../format14 has instead a partitioned table, a queue, the outcome of an
# idempotency key, and the dead task of a trigger's procedure. make.sh BINARY ../format15 has instead a retention window, the
# position of a continuous backup, and a restored keyspace with a dead task and the backlog of a trigger.
# format14/dd860307 and format15/dd860307 are the killed directories of these two runs with the binary of that release, so
# both are at version 15. make.sh BINARY ../format16 has instead a window and the paused job of a query, which compare a
# table's field as a time. make.sh BINARY ../format17 has instead a view, and a table with an index on an array.
# make.sh BINARY ../format18 has instead an app with two sales. make.sh BINARY ../format19 has instead a table that is
# strictly bound to a region, and rules for the system range. make.sh BINARY ../format20 has instead compressed tables, an
# audited keyspace, a completed erasure and a running one. format16/fd907e0f to format20/fd907e0f are the killed directories
# of these five runs with the binary of that release, so all are at version 20. make.sh BINARY ../format21 has instead
# bundles of outcomes, and a queue whose jobs have inline payloads. format21/c1aa586b is the killed directory of that run
# with the binary of that release. make.sh BINARY ../format22 has instead an unconfined grant, and a continuous backup
# whose position has no deadline.
set -euo pipefail
binary=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")"
mkdir -p "${2:-.}" && cd "${2:-.}"
examples=../../../examples
work=$(mktemp -d)
trap 'kill -9 $pid 2>/dev/null || true; rm -rf "$work"' EXIT
address=127.0.0.1:17400
run() { "$binary" "$@" --addr $address; }
flags=()
if [[ ${2:-} == *format4 ]]; then flags=(--zone a); fi
if [[ ${2:-} == *format9 ]]; then flags=(--retention 20s); fi
if [[ ${2:-} == *format19 ]]; then flags=(--region eu --zone a); fi
if [[ ${2:-} == *format20 ]]; then flags=(--compression snappy --retention 5s --audit-log "$work/audit"); fi

for how in stopped killed; do
	"$binary" start --insecure --data "$work/$how" --listen $address "${flags[@]}" &
	pid=$!
	if [[ ${2:-} == *format4 ]]; then
		run status --wait
		run keyspace alter default --replicas 1 --zones a --lease-zone a
		"$binary" start --insecure --data "$work/$how-second" --listen 127.0.0.1:17401 --join $address --zone b &
		second=$!
		until run node status 2; do sleep 0.2; done
		run node decommission 2
		wait $second
	fi
	run keyspace create flights --split-at D,K,O
	run keyspace create carts --partition hash --split-into 4 --group-delim / --group-depth 1
	zcat $examples/flights/data/flights-100k.csv.gz | awk 'NR % 100 == 1' | run import - -k flights --key origin/date
	run put greeting hello
	run put greeting "hello again"
	run put empty ""
	run put gone x
	run delete gone
	run put ended soon --ttl 1ms
	run put lasts long --ttl 876000h
	run put -k carts ann/1 apple
	run put -k carts ann/2 pear
	run put -k carts bob/1 plum
	if [[ ${2:-} == *format20 ]]; then run erase; fi # it also writes the tables
	run fn register area $examples/guests/c/square.wasm
	run fn register --inactive area $examples/guests/c/transfer.wasm
	run fn call counter --key visits 41
	if [[ -n ${2:-} ]]; then
		run keyspace create sales
		run fn register order $examples/guests/c/order.wasm
		run fn call order --key order/1 --raw tea
		run put -k sales other none
		run fn apply counter 1 -k sales --job stuck || true # at the key "other"
	fi
	if [[ ${2:-} == *format[3-9] || ${2:-} == *format[12][0-9] ]]; then
		run keyspace create visits
		run keyspace create days
		run schedule create daily counter 1 -k sales --key days --cron @daily
		run trigger create broken counter -k visits --prefix bad/ # counter takes no change, so each becomes a dead task
		run window create per-day -k visits --prefix ok/ --into days --size 1d --time at --lateness 36500d
		run put -k visits bad/1 x
		run put -k visits ok/1 '{"at":"2020-01-02"}'
		run watch -k days --existing --limit 1
		until run job show broken | grep -q '^failed'; do sleep 0.2; done
	fi
	if [[ ${2:-} == *format5 ]]; then
		run keyspace create copies
		run query -k flights --into copies --into-key '{key}' --job copy --rate 10 --detach
		until run job show copy | grep -q '^written *[1-9]'; do sleep 0.2; done
		run job pause copy
	fi
	if [[ ${2:-} == *format8 ]]; then
		for keyspace in orders stock prices discounts; do run keyspace create $keyspace; done
		run fn register checkout $examples/guests/c/checkout.wasm
		run put -k stock jam 10
		run put -k carts eve/jam 3
		run fn call checkout -k carts --home eve --raw
		run put -k carts eve/jam 4
	fi
	for keyspace in default carts flights; do
		run scan -k $keyspace | sed "s/^/$keyspace\t/"
	done | gzip -9n >$how.records.gz
	if [[ ${2:-} == *format6 && $how == killed ]]; then
		run keyspace create pairs --split-at b
		for writer in {1..32}; do
			for i in {1..200}; do
				printf 'put a/%s %s\nput b/%s %s\n' $writer $i $writer $i >"$work/$writer-$i"
				echo "txn $work/$writer-$i"
			done >"$work/$writer"
		done
		for writer in {1..32}; do run shell -k pairs --timeout 2 <"$work/$writer" 2>/dev/null & done
		until run get -k pairs b/32; do sleep 0.01; done
	fi
	if [[ ${2:-} == *format7 ]]; then
		run keyspace create cache
		run put -k cache swept x --ttl 1ms
		sleep 35 # for the sweep, and for a checkpoint behind it
		run put -k cache replayed x --ttl 1ms
		sleep 3
		run put -k cache pending x --ttl 5s
	fi
	if [[ ${2:-} == *format9 ]]; then
		run keyspace create merged
		run keyspace drop merged
		run keyspace create merged --split-at b,c,d
		for key in a b c d; do run put -k merged $key $key; done
		first=$(run range list -k merged | awk 'NR == 2 { print $1 }')
		sleep 21 # the retention window
		run range merge "$first"
		run range merge "$first"
	fi
	if [[ ${2:-} == *format10 ]]; then
		run user create ann
		run grant read -k carts --prefix ann/ --to ann
		run token create --user ann --ttl 0 >/dev/null
	fi
	if [[ ${2:-} == *format1[12] ]]; then
		for keyspace in sizes busy; do run keyspace create $keyspace; done
		run window create sizes -k visits --prefix size/ --into sizes --size 1d --time at --lateness 36500d \
			--agg 'exact_distinct(n) as kinds, exact_median(n) as middle, round(corr(n, m), 3) as r, max(n) - min(n) as spread'
		run put -k visits size/1 '{"at":"2020-01-02","n":1,"m":2}'
		run put -k visits size/2 '{"at":"2020-01-02","n":4,"m":8}'
		until run get -k sizes 2020-01-02T00:00:00Z | grep -q '"spread":3'; do sleep 0.2; done
		run query -k flights --group origin --having 'count() > 2' --into busy --into-key '{origin}' --job busy --rate 1 --detach
		run job pause busy
	fi
	if [[ ${2:-} == *format13 ]]; then
		run keyspace create small --quota 1MiB
		run put -k small a "$(head -c 100000 /dev/zero | tr '\0' x)"
		run keyspace alter small --quota 1KiB
		while run put -k small b x; do sleep 0.2; done
		run delete -k small --prefix none/ --job deleted
		run job delete deleted
		run user create shop
		run grant admin -k 'shop-*' --to shop
		run token create --user shop --monitor --ttl 0 >/dev/null
	fi
	if [[ ${2:-} == *format14 ]]; then
		run table create box:seats --key tenant:string,n:integer --ttl per-record \
			--index by-code=tenant,code:string,unique --index by-mail=mail:string,sparse
		run fn register $examples/../udf/wasm/testdata/tickets_c.wasm
		run trigger create mirror mirror --table box:seats
		run table put box:seats '{"tenant":"acme","n":1,"code":"A","mail":"ann"}' --ttl 36500d
		until run task list --dead -k box | grep -q mirror; do sleep 0.2; done # the keyspace that it writes is missing
		run queue create mail
		curl -fsS -H 'Idempotency-Key: first' 127.0.0.1:37400/v1/queues/queues/mail/enqueue -d '{"payload":"hello"}'
	fi
	if [[ ${2:-} == *format15 ]]; then
		run retention 2h
		run keyspace create inbox
		run trigger create sorter counter -k inbox # as with "broken", each change becomes a dead task
		run put -k inbox before x
		until run task list --dead -k inbox | grep -q before; do sleep 0.2; done
		run put -k visits ticket "$(run task list --dead -k inbox | awk '/before/ { print $1 }')"
		run job pause sorter
		run put -k inbox backlog x
		run backup follow "$work/$how-backups" -k inbox --init --once
		run restore "$work/$how-backups" -k inbox --replace
	fi
	if [[ ${2:-} == *format16 ]]; then
		for keyspace in latest early; do run keyspace create $keyspace; done
		run table create events --key id:integer --index by-time=at:time
		early=(--table events --where "at < '2020-01-02T12:00:00Z'") # as a string, no time below is early
		run window create latest "${early[@]}" --into latest --size 1d --time at --lateness 36500d --agg 'count() as n, max(at) as last'
		for id in {1..100}; do run table put events '{"id":'$id',"at":"2020-01-02T19:00:00+09:00"}'; done
		until run get -k latest 2020-01-02T00:00:00Z | grep -q '"n":100'; do sleep 0.2; done
		run query "${early[@]}" --into early --into-key '{id}' --job early --rate 5 --detach
		run job pause early
	fi
	if [[ ${2:-} == *format17 ]]; then
		run table create box:seats --key tenant:string,seat:string --index 'by-tag=tenant,tags[]:string'
		run table put box:seats '{"tenant":"acme","seat":"A1","tags":["aisle","front"]}' '{"tenant":"acme","seat":"A2","tags":["front"]}'
		run fn register read $examples/../udf/wasm/testdata/tickets_c.wasm
	fi
	if [[ ${2:-} == *format18 ]]; then
		run deploy $examples/../bench/salesapp/guest/sales.wasm --app tickets
		run fn call tickets:sell-seats '{"tenant":0,"seat":1,"buyer":"ann"}'
		run fn call tickets:sell-orders '{"tenant":1,"seat":1,"buyer":"bob"}'
	fi
	if [[ ${2:-} == *format19 ]]; then
		run keyspace create people --regions eu --lease-region eu --strict
		run table create people --key id:integer --index by-mail=mail:string
		run table put people '{"id":1,"mail":"ann"}'
		run keyspace alter --system --lease-region eu
	fi
	if [[ ${2:-} == *format20 ]]; then
		run keyspace create people --audit
		run erase --every 365d
		run erase --timeout 10 || true
	fi
	if [[ ${2:-} == *format21 ]]; then
		run queue create mail
		run queue enqueue mail claimed
		run queue claim mail --visibility-timeout 20s
		run queue enqueue mail delayed --delay 1s
		run queue enqueue mail ready
		run keyspace create calls
		until=$(($(date +%s) + 300))000
		for i in {1..200}; do
			printf 'next\nurl = "%s"\ndata = 1\n' '127.0.0.1:37400/v1/call/counter?keyspace=calls&key=n'
			printf 'header = "Idempotency-Key: locus-until-%s-%s"\n' $until $i
		done | tail -n +2 | curl -fsS --parallel --parallel-immediate --config - >/dev/null
	fi
	if [[ ${2:-} == *format22 ]]; then
		run user create ann
		run grant execute counter -k carts --prefix ann/ --unconfined --prepare --to ann
		run backup follow "$work/$how-backups" -k carts --init --once
	fi
	if [[ $how == stopped ]]; then kill -TERM $pid; else kill -9 $pid; fi
	wait || true
	tar -C "$work/$how" --sparse --sort=name --owner=0 --group=0 --numeric-owner --exclude compiled --exclude RESERVE -cf - . | gzip -9n >$how.tar.gz
done
