package locusload

import (
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
)

const tenants = 512

// order is a record of the workloads for tables. All its fields have a fixed length.
type order struct {
	Tenant string `json:"tenant"`
	ID     string `json:"id"`
	Code   string `json:"code"`
	Day    string `json:"day"`
	Note   string `json:"note"`
}

// orderBytes is the length of an order with an empty note.
const orderBytes = len(`{"tenant":"t000","id":"0123456789abcdef","code":"0123456789abcdef","day":"000","note":""}`)

func tenant(i int) string { return fmt.Sprintf("t%03d", i) }

// orders is a Target whose puts insert new records into a table.
type orders struct {
	*Transactor
	table *table.Table[order]
}

// TargetFor returns the target of a workload on a keyspace. The workloads for tables get a table beside the keyspace,
// with as many ranges, which TargetFor creates unless it exists.
func TargetFor(ctx context.Context, db *client.DB, k *client.Keyspace, workload string) (load.Target, error) {
	name := map[string]string{load.InsertLocal: k.Name() + "-local:orders", load.InsertGlobal: k.Name() + "-global"}[workload]
	if name == "" {
		return NewTransactor(db, k), nil
	}
	t, err := table.Define[order](name, []string{"tenant", "id"},
		table.Index{Name: "by-code", Fields: []string{"tenant", "code"}, Unique: true}, table.Index{Name: "by-day", Fields: []string{"tenant", "day"}})
	if err != nil {
		return nil, err
	}
	ranges, err := k.Ranges(ctx)
	if err != nil {
		return nil, err
	}
	var records, entries client.KeyspaceOptions
	for i, n := 1, min(len(ranges), tenants); i < n; i++ {
		at := 2 * tenants * i / n // in the two indexes, whose IDs are 1 and 2
		records.SplitAt = append(records.SplitAt, tuple.MustPack(tenant(at/2)))
		entries.SplitAt = append(entries.SplitAt, tuple.MustPack(1+at/tenants, tenant(at%tenants)))
	}
	if workload == load.InsertLocal {
		records.Group, entries.SplitAt = client.GroupRule{Elements: 1}, nil
	}
	for i, o := range []client.KeyspaceOptions{records, entries} {
		if err := createSpread(ctx, db, t.Keyspaces()[i], o, nil); err != nil {
			return nil, err
		}
	}
	return orders{NewTransactor(db, k), t}, tabledb.Create(ctx, db, t)
}

// Put inserts a record that is as long as the value, or has orderBytes. Its key is random, so that each run has new ones.
func (o orders) Put(ctx context.Context, _, value []byte) error {
	return Classify(tabledb.Insert(ctx, o.db, o.table, order{
		Tenant: tenant(rand.IntN(tenants)), ID: fmt.Sprintf("%016x", rand.Uint64()), Code: fmt.Sprintf("%016x", rand.Uint64()),
		Day: fmt.Sprintf("%03d", rand.IntN(365)), Note: base64.RawURLEncoding.EncodeToString(value)[:max(0, len(value)-orderBytes)],
	}))
}
