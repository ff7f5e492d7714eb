package watch

import (
	"context"
	"errors"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/feedload"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
)

// watched is the keyspace of all rows of feeds. Like etcd's data, it grows from turn to turn.
const watched = "watched"

func (m *measurement) createWatched(ctx context.Context) error {
	return m.create(ctx, watched, client.KeyspaceOptions{SplitAt: load.Splits(m.o.Ranges)})
}

// create creates a keyspace, and waits until its ranges have three replicas and their leaseholders are spread.
func (m *measurement) create(ctx context.Context, name string, o client.KeyspaceOptions) error {
	ctx, cancel := context.WithTimeout(ctx, feedload.Patience)
	defer cancel()
	if err := m.db.CreateKeyspace(ctx, name, o); err != nil {
		return err
	}
	if _, err := health.Await(ctx, m.db.Status, nodes); err != nil {
		return err
	}
	return locusload.Spread(ctx, m.db, name, m.o.Ranges, nil)
}

// feedTurn measures with a client of its own, as a turn of etcd does, so that no request of a watch outlives the turn.
func (m *measurement) feedTurn(ctx context.Context, workload string) (r feedload.Result, err error) {
	m.awaitQuiet(ctx)
	db, err := client.Open(ctx, client.Options{Addrs: m.cluster.Addrs(), Timeout: feedload.Patience})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return feedload.Run(ctx, feeds{db.Keyspace(watched)}, workload, m.o.Options)
}

// feeds is a keyspace as a feedload.Store.
type feeds struct{ ks *client.Keyspace }

func (f feeds) Put(ctx context.Context, key, value []byte) (uint64, error) {
	at, err := f.ks.Put(ctx, key, value)
	return uint64(at), err
}

func (f feeds) Watch(ctx context.Context, s feedload.Selection) (feedload.Feed, error) {
	span := f.ks.Prefix(s.Key)
	if !s.Prefix {
		span = f.ks.Span(s.Key, []byte(string(s.Key)+"\x00"))
	}
	var opts []client.WatchOption
	if s.After != 0 {
		opts = append(opts, client.From(client.Timestamp(s.After)))
	}
	w, err := f.ks.Watch(ctx, span, opts...)
	if err != nil {
		return nil, err
	}
	return func(deliver func([]byte)) error {
		defer w.Close()
		for c, err := range w.Changes() {
			if err != nil {
				return err
			}
			deliver(c.Value)
		}
		return errors.New("the watcher was closed")
	}, nil
}
