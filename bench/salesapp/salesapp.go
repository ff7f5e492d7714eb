// Package salesapp has the app that "locus demo", "locus check" and the tests in internal/suites/seams run, and an
// audit of its records.
//
// A sale inserts a row with an index entry, enqueues a job, and creates a task that calls a function later. That task
// and a trigger on the table each add 1 to a counter of the sale, so every lost or repeated effect shows. The module is
// written in C, because a node then compiles it in milliseconds.
package salesapp

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/tuple"
)

// App is the name under which the app is deployed.
type App string

// Tickets is the app under its usual name.
const (
	Name        = "tickets"
	Tickets App = Name
)

//go:embed guest/sales.wasm
var module []byte

// Sale is a row of the colocated table seats if its tenant is 0, and otherwise of the partitioned table orders.
type Sale struct {
	Tenant int64  `json:"tenant"`
	Seat   int64  `json:"seat"`
	Buyer  string `json:"buyer"`
}

func (s Sale) table() string {
	if s.Tenant == 0 {
		return "seats"
	}
	return "orders"
}

// Deploy deploys an edition of the app. Successive editions have different code, and replace the index of seats.
func (a App) Deploy(ctx context.Context, db *client.DB, edition int) error {
	code := bytes.ReplaceAll(module, []byte("edition0"), fmt.Append(nil, "edition", edition%10))

	// The app's definition is the rest of the line "app" in the module's manifest.
	_, manifest, _ := bytes.Cut(code, []byte("\napp "))
	definition, _, _ := bytes.Cut(manifest, []byte("\n"))
	m := appclient.Module{Code: code, Definition: string(definition)}
	_, err := appclient.Deploy(ctx, db, string(a), m, appclient.Options{Prune: true})
	return err
}

// Sell calls the procedure, and reports whether the seat was free.
func (a App) Sell(ctx context.Context, db *client.DB, s Sale) (bool, error) {
	return client.NewFunc[Sale, bool]("sell-"+s.table()).Call(ctx, db.App(string(a)), s)
}

// Count calls the view that counts a tenant's sales in an index.
func (a App) Count(ctx context.Context, db *client.DB, tenant int64) (int64, error) {
	s := Sale{Tenant: tenant}
	return client.NewFunc[Sale, int64]("count-"+s.table()).Call(ctx, db.App(string(a)), s)
}

// Effects is what the app has stored for each sale.
type Effects map[Sale]Counts

// Counts says how often each effect of a sale has happened.
type Counts struct{ Rows, Entries, Jobs, Reminders, Tallies int }

// Read reads one snapshot of the app as plain records, so that it relies on no operation of tables or queues.
func (a App) Read(ctx context.Context, db *client.DB) (Effects, error) {
	ks := db.Keyspace(string(a))
	e := Effects{}
	for item, err := range ks.Scan(ctx, ks.All()) {
		if err != nil {
			return nil, err
		}
		if err := e.add(item); err != nil {
			return nil, fmt.Errorf("the record %q: %w", item.Key, err)
		}
	}
	return e, nil
}

// add counts a record as an effect of the sale to which it belongs. It ignores the records that belong to no sale.
func (e Effects) add(item client.Item) (err error) {
	var sale Sale
	var rows, entries, jobs int
	counters := map[any]int{}
	switch key, _ := tuple.Unpack(item.Key); { // the keys of queues are not tuples
	case bytes.HasPrefix(item.Key, []byte(appfmt.Queues+"mail/job/")):
		jobs = 1
		err = json.Unmarshal(item.Value, &sale)
	case queuefmt.HasInlinePayload(item.Key, item.Value):
		jobs = 1
		err = json.Unmarshal(queuefmt.InlinePayload(item.Key, item.Value), &sale)
	case len(key) > 2 && (key[1] == "seats" || key[1] == "orders"):
		rows = 1
		err = json.Unmarshal(item.Value, &sale)
	case len(key) > 6 && key[1] == int64(1):
		// The key of an index entry is (partition, 1, table, index ID, ..., buyer, tenant, seat).
		end := key[len(key)-3:]
		entries = 1
		sale = Sale{end[1].(int64), end[2].(int64), end[0].(string)}
	case len(key) == 4 && key[1] == int64(3):
		// The key of a counter is (null, 3, name, sale as JSON).
		counters[key[2]], err = strconv.Atoi(string(item.Value))
		err = errors.Join(err, json.Unmarshal([]byte(key[3].(string)), &sale))
	default:
		return nil
	}

	n := e[sale]
	n.Rows += rows
	n.Entries += entries
	n.Jobs += jobs
	n.Reminders += counters["reminded"]
	n.Tallies += counters["tallied"]
	e[sale] = n
	return err
}

// Check returns an error unless each sale has all its effects once, or none. told has true for the sales that were
// acknowledged, and false for those with an unknown outcome. It also fails while effects are pending or a deploy runs.
func (e Effects) Check(told map[Sale]bool) error {
	for sale, n := range e {
		if _, ok := told[sale]; !ok {
			return fmt.Errorf("the sale %+v was refused or never made, but has %+v", sale, n)
		}
	}
	for sale, acknowledged := range told {
		n, found := e[sale]
		happened := found || acknowledged
		if happened && n != (Counts{1, 1, 1, 1, 1}) {
			return fmt.Errorf("the sale %+v has %+v instead of one of each", sale, n)
		}
	}
	return nil
}
