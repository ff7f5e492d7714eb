package check

import (
	"context"
	"iter"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
)

// reader reads in a transaction, at a timestamp, or the newest data.
type reader struct {
	db  conn
	get func(place) (client.Item, error)
	// many is GetMany. Outside of a transaction, it makes a call for each keyspace, and the places must be in their order.
	many func([]place) ([]client.Item, error)
	scan func(*client.Keyspace, client.Span) iter.Seq2[client.Item, error]
}

// readingTx is a *client.Tx or a *client.ReadTx.
type readingTx interface {
	Get(client.Key) (client.Item, error)
	GetMany(...client.Key) ([]client.Item, error)
	Scan(client.Span, ...client.ReadOption) iter.Seq2[client.Item, error]
}

func readerIn(db conn, tx readingTx) reader {
	return reader{
		db:  db,
		get: func(p place) (client.Item, error) { return tx.Get(p.in(db)) },
		many: func(places []place) ([]client.Item, error) {
			keys := lists.Map(places, func(p place) client.Key { return p.in(db) })
			return tx.GetMany(keys...)
		},
		scan: func(_ *client.Keyspace, s client.Span) iter.Seq2[client.Item, error] { return tx.Scan(s) },
	}
}

func readerWith(ctx context.Context, db conn, o client.ReadOption) reader {
	return reader{
		db:  db,
		get: func(p place) (client.Item, error) { return p.keyspaceIn(db).Get(ctx, []byte(p.key), o) },
		many: func(places []place) (all []client.Item, _ error) {
			for i, name := range txnKeyspaces {
				var keys [][]byte
				for _, p := range places {
					if p.keyspace == i {
						keys = append(keys, []byte(p.key))
					}
				}
				if len(keys) > 0 {
					items, err := db.Keyspace(name).GetMany(ctx, keys, o)
					if err != nil {
						return nil, err
					}
					all = append(all, items...)
				}
			}
			return all, nil
		},
		scan: func(ks *client.Keyspace, s client.Span) iter.Seq2[client.Item, error] { return ks.Scan(ctx, s, o) },
	}
}

func (r reader) byGets(places []place, found map[place]string) (err error) {
	for _, p := range places {
		if found[p], err = valueOf(r.get(p)); err != nil {
			return err
		}
	}
	return nil
}

func (r reader) byGetMany(places []place, found map[place]string) error {
	items, err := r.many(places)
	for i, item := range items {
		found[places[i]] = string(item.Value)
	}
	return err
}

func (r reader) byScans(b bank, found map[place]string) error {
	for i, name := range txnKeyspaces[:b.keyspaces] {
		if err := r.byScan(i, r.db.Keyspace(name).Prefix([]byte(b.prefix)), found); err != nil {
			return err
		}
	}
	return nil
}

func (r reader) byScan(keyspace int, s client.Span, found map[place]string) error {
	for item, err := range r.scan(r.db.Keyspace(txnKeyspaces[keyspace]), s) {
		if err != nil {
			return err
		}
		found[place{keyspace, string(item.Key)}] += string(item.Value) // a record that comes twice spoils a sum or a list
	}
	return nil
}
