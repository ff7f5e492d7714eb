package check

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/ophistory"
)

// relayKeyspace has a range for each of relayKeys.
const relayKeyspace = "check-relay"

var relayKeys = [][]byte{[]byte("a"), []byte("b"), []byte("c")}

// relay checks that GetMany and short scans are linearizable across ranges (rule C24). See ophistory.Relay.
type relay struct {
	ophistory.Relay
	load  *Load
	level client.ReadOption
	// runners write one key each, and reader reads them. They do nothing else, because the timestamps that a client has seen
	// advance the clocks of the nodes, which would hide that these are apart.
	runners []conn
	reader  conn
	written uint64 // the number of acknowledged writes
}

// startRelay starts the relay, whose reads have a consistency level.
func (l *Load) startRelay(ctx context.Context, level client.ReadOption) error {
	if err := l.admin.CreateKeyspace(ctx, relayKeyspace, client.KeyspaceOptions{SplitAt: relayKeys[1:]}); err != nil {
		return err
	}
	for range len(relayKeys) + 1 {
		db, err := l.open(ctx, 0)
		if err != nil {
			return err
		}
		l.relayClients = append(l.relayClients, db)
	}

	r := &relay{load: l, level: level, reader: l.relayClients[0], runners: l.relayClients[1:]}
	l.run(r.write, 0)
	l.run(r.read, 0)
	return nil
}

// write runs the next leg. Its condition keeps a write of unknown outcome from taking effect a lap later.
func (r *relay) write(ctx context.Context, _, _ int, _ *rand.Rand) {
	i, laps := r.written%uint64(len(relayKeys)), r.written/uint64(len(relayKeys))
	var old []byte
	if laps > 0 {
		old = fmt.Append(nil, laps)
	}
	_, err := r.runners[i].Keyspace(relayKeyspace).CompareAndSwap(ctx, relayKeys[i], old, fmt.Append(nil, laps+1))
	if err != nil && !errors.As(err, new(*client.ConditionError)) { // a failed condition shows that an earlier attempt has written
		r.load.errors.add("relay", err)
		return
	}
	r.written++
	r.Reached(r.written)
}

// read reads all keys with one call, and judges the result.
func (r *relay) read(ctx context.Context, _, n int, _ *rand.Rand) {
	defer r.load.sleep(leastBetweenTransactions)
	ks, before := r.reader.Keyspace(relayKeyspace), r.Legs()
	how, read := "GetMany", func() ([]client.Item, error) { return ks.GetMany(ctx, relayKeys, r.level) }
	if n%2 == 0 {
		how, read = "a scan", func() ([]client.Item, error) { return collect(ks.Scan(ctx, ks.All(), r.level)) }
	}
	items, err := read()
	if err != nil {
		r.load.errors.add("reading the relay", err)
		return
	}

	laps := make([]uint64, len(relayKeys))
	for _, item := range items {
		laps[item.Key[0]-'a'], _ = strconv.ParseUint(string(item.Value), 10, 64) // a missing record has no laps
	}
	r.load.reads.Add(1)
	if err := r.Judge(laps, before); err != nil {
		r.load.violation(relayKeys[0], "%s of %s is not linearizable: %w", how, relayKeyspace, err)
	}
}

func collect(scan iter.Seq2[client.Item, error]) (items []client.Item, _ error) {
	for item, err := range scan {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}
