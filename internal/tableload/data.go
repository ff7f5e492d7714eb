// Package tableload has the workloads of "locus bench peers tables", which the test of round trips runs too. Operations
// are numbered, and the number determines both the request and the right answer.
package tableload

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/wasm"
)

// Source has the functions, which are named after their workloads.
//
//go:embed main.ts
var Source string

// appSource is the README's app, with two more tables.
//
//go:embed app.ts
var appSource string

// halls is the number of tenants, each of which has a range.
const halls = 12

// The view "mine" finds seats that have an owner from the start. Their IDs are far above those of the seats on sale.
const (
	FirstOwnedSeat = 1 << 30
	SeatsPerOwner  = 4
)

func hall(seat int) string { return fmt.Sprint("hall ", seat%halls) }

var (
	byAuthor = table.Index{Name: "by-author", Fields: []string{"author"}}
	articles = table.MustDefine[Record]("articles", []string{"id"}, byAuthor)
	authors  = table.MustDefine[Record]("authors", []string{"id"})
	inApp    = table.MustDefine[Record]("tickets:articles", []string{"id"}, byAuthor)
	listed   = map[string]*table.Table[Record]{"list": articles, "applist": inApp}
	seats    = map[string]*table.Table[Record]{ // by workload
		"reserve": table.MustDefine[Record]("seats", []string{"id"},
			table.Index{Name: "by-buyer", Fields: []string{"buyer"}, Sparse: true}),
		"sale":    table.MustDefine[Record]("tickets:seats", []string{"id"}),
		"tenants": table.MustDefine[Record]("tickets:hallSeats", []string{"hall", "id"}),
	}
)

// Record is a seat, an article or an author. Its fields are in the order of the nodes' answers.
type Record struct {
	Author int     `json:"author,omitempty"`
	Buyer  *string `json:"buyer,omitempty"`
	Hall   string  `json:"hall,omitempty"`
	ID     int     `json:"id"`
	Price  int     `json:"price,omitempty"`
	Title  string  `json:"title,omitempty"`
	Name   string  `json:"name,omitempty"` // of the author
}

// Size is the number of articles, and of owned seats. It is a multiple of 20, because each author has ten articles, and
// each owner four seats.
type Size int

func (s Size) article(id int) Record {
	return Record{
		ID:     id,
		Author: 1 + id%int(s/10),
		Title:  fmt.Sprint("What every programmer should know about the number ", id),
	}
}

func (s Size) owned(n int) Record {
	return Record{Buyer: new(fmt.Sprint("owner ", n%int(s/SeatsPerOwner))), ID: FirstOwnedSeat + n, Price: 40}
}

// Sells reports whether each operation of a workload sells the seat with its number.
func Sells(workload string) bool { return seats[workload] != nil }

// Answer returns the result of operation n of a workload. The request's arguments are in the first record.
func (s Size) Answer(workload string, n int) (records []Record) {
	scattered := n * 7919 % int(s) // the prime spreads successive operations over the data
	switch workload {
	case "reserve", "sale", "tenants":
		return []Record{{Buyer: new(fmt.Sprint("buyer ", scattered)), Hall: hall(n), ID: n, Price: 40}}
	case "mine":
		owners := int(s / SeatsPerOwner)
		for seat := scattered % owners; seat < int(s); seat += owners {
			records = append(records, s.owned(seat))
		}
	case "get", "key":
		return []Record{s.article(scattered)}
	case "list", "applist":
		for id := scattered % int(s/10); id < int(s); id += int(s / 10) {
			records = append(records, s.article(id))
		}
	case "page":
		for i := range 20 {
			records = append(records, s.article(int(s)-1-i))
			records[i].Name = fmt.Sprint("author ", records[i].Author)
		}
	}
	return records
}

// Load builds the functions in dir as a user does, with a locus binary and npm, and registers them. It then creates all
// data except the free seats. Each article is also stored under a plain key.
func (s Size) Load(ctx context.Context, db *client.DB, locus, dir, source string) error {
	module, err := build(ctx, locus, dir, source)
	if err != nil {
		return err
	}
	if err := deploy(ctx, db, locus, dir); err != nil {
		return err
	}

	// Each of the remaining steps runs even if an earlier one has failed, and all their errors are returned.
	_, err = db.RegisterModule(ctx, module)
	for _, t := range []*table.Table[Record]{articles, authors, seats["reserve"]} {
		err = errors.Join(err, tabledb.Create(ctx, db, t))
	}
	author := func(n int) Record { return Record{ID: n + 1, Name: fmt.Sprint("author ", n+1)} }
	return errors.Join(err,
		queue.Create(ctx, db, "queues", "mail"),
		s.putKeys(ctx, db),
		insert(ctx, db, articles, 0, int(s), s.article),
		insert(ctx, db, inApp, 0, int(s), s.article),
		insert(ctx, db, authors, 0, int(s/10), author),
		insert(ctx, db, seats["sale"], 0, int(s), s.owned))
}

func (s Size) putKeys(ctx context.Context, db *client.DB) (err error) {
	w := db.Keyspace("default").BulkWriter(ctx, client.BulkOptions{})
	for id := 0; id < int(s) && err == nil; id++ {
		value, _ := json.Marshal(s.article(id)) // a Record always has an encoding
		err = w.Put(fmt.Append(nil, id), value)
	}
	return errors.Join(err, w.Close())
}

// build compiles TypeScript source to a module. The first call creates a project in dir, which later calls reuse.
func build(ctx context.Context, locus, dir, source string) ([]byte, error) {
	// $0 is the locus binary. The script reads the source from standard input, and writes only the module to standard
	// output.
	const script = `{ [ -d app ] || "$0" fn new --lang ts app; cd app; cat >main.ts; ` +
		`npm install --omit=dev --no-audit; "$0" fn build; } >&2; cat app.wasm`
	cmd := exec.CommandContext(ctx, "sh", "-ec", script, locus)
	cmd.Dir = dir
	cmd.Stdin = strings.NewReader(source)
	cmd.Stderr = new(strings.Builder)
	module, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("building the functions: %w: %s", err, cmd.Stderr)
	}
	return module, nil
}

// deploy builds appSource, deploys it as the app "tickets", and gives each hall a range.
func deploy(ctx context.Context, db *client.DB, locus, dir string) (err error) {
	var m appclient.Module
	if m.Code, err = build(ctx, locus, dir, appSource); err == nil {
		m.Definition, err = wasm.Definition(ctx, m.Code)
	}
	if err == nil {
		_, err = appclient.Deploy(ctx, db, "tickets", m, appclient.Options{})
	}
	for i := 0; i < halls && err == nil; i++ {
		_, err = db.Keyspace("tickets").Split(ctx, tuple.MustPack(hall(i)))
	}
	return err
}

// AddSeats creates the free seats [from, to) for a workload that sells them.
func AddSeats(ctx context.Context, db *client.DB, workload string, from, to int) error {
	return insert(ctx, db, seats[workload], from, to, func(id int) Record {
		return Record{Hall: hall(id), ID: id, Price: 40}
	})
}

// insert adds the records with the numbers [from, to) to a table, in one transaction for each batch.
func insert(ctx context.Context, db *client.DB, t *table.Table[Record], from, to int, record func(n int) Record) error {
	const batch, atOnce = 100, 16
	return parallel.Limited(ctx, (to-from+batch-1)/batch, atOnce, func(ctx context.Context, i int) error {
		var records []Record
		var keys [][]any
		for n := from + i*batch; n < min(to, from+(i+1)*batch); n++ {
			r := record(n)
			key := []any{r.ID}
			if t == seats["tenants"] {
				key = []any{r.Hall, r.ID}
			}
			records = append(records, r)
			keys = append(keys, key)
		}

		return tabledb.Runner(db).Transact(ctx, func(tx txn.Tx) error {
			// The keys are first read together, because the inserts would otherwise take a round trip each.
			_, err := t.GetMany(tx, keys...)
			for i := 0; i < len(records) && err == nil; i++ {
				err = t.Insert(tx, records[i])
			}
			return err
		})
	})
}
