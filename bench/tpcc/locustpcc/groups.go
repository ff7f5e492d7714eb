package locustpcc

import (
	"context"
	"iter"

	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
)

// groups implements tpcc.Store for the forms in which each warehouse is a group in a range of its own.
type groups struct {
	*store
	homes [][]byte // the prefix of each warehouse's keys
}

func openGroups(ctx context.Context, db *client.DB, o *tpcc.Options) (_ tpcc.Store, err error) {
	var g groups
	for w := range o.Warehouses {
		g.homes = append(g.homes, app.GroupOf(w+1))
	}
	g.store, err = open(ctx, db, []string{app.Groups}, client.KeyspaceOptions{
		Group: client.GroupRule{Delimiter: '/', Depth: 1}, SplitAt: g.homes[1:],
	})
	return g, err
}

// Load gives each warehouse a copy of the items.
func (g groups) Load(ctx context.Context, records iter.Seq2[txn.Key, []byte]) error {
	return g.store.Load(ctx, func(yield func(txn.Key, []byte) bool) {
		for key, value := range records {
			homes := g.homes[:1]
			if key.Keyspace == app.Items {
				homes = g.homes
			}
			for _, home := range homes {
				if !yield(txn.Key{Keyspace: app.Groups, Key: app.AppendGrouped(nil, home, key)}, value) {
					return
				}
			}
		}
	})
}

func (g groups) View(ctx context.Context, f func(txn.Reader) error) error {
	return g.store.View(ctx, func(tx txn.Reader) error { return f(app.ReadGroups(tx, 1)) })
}

func (g groups) Do(ctx context.Context, form tpcc.Form, r *app.Request) (*app.Response, error) {
	response, err := g.call(ctx, form, txn.Key{Keyspace: app.Groups, Key: g.homes[r.Warehouse-1]}, r)
	return response, classify(err)
}
