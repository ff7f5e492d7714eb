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
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
)

// Source has the functions, which are named after their workloads.
//
//go:embed main.ts
var Source string

var (
	articles = table.MustDefine[Record]("articles", []string{"id"}, table.Index{Name: "by-author", Fields: []string{"author"}})
	authors  = table.MustDefine[Record]("authors", []string{"id"})
	mail     = table.MustDefine[Record]("box:mail", []string{"hall", "id"})
	seats    = map[string]*table.Table[Record]{ // by workload
		"reserve":   table.MustDefine[Record]("seats", []string{"id"}, table.Index{Name: "by-buyer", Fields: []string{"buyer"}, Sparse: true}),
		"partition": table.MustDefine[Record]("box:seats", []string{"hall", "id"}, table.Index{Name: "by-buyer", Fields: []string{"hall", "buyer"}, Sparse: true}),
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

// Size is the number of articles, and of seats. It is a multiple of ten, because each author has ten articles.
type Size int

func (s Size) article(id int) Record {
	return Record{ID: id, Author: 1 + id%int(s/10), Title: fmt.Sprint("What every programmer should know about the number ", id)}
}

// Answer returns the result of operation n of a workload. The request's arguments are in the first record.
func (s Size) Answer(workload string, n int) (records []Record) {
	scattered := n * 7919 % int(s)
	switch workload {
	case "reserve", "partition":
		return []Record{{Buyer: new(fmt.Sprint("buyer ", scattered)), Hall: "main", ID: n, Price: 40}}
	case "get", "key":
		return []Record{s.article(scattered)}
	case "list":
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

// Load builds and registers functions as a user does, with a locus binary and npm in dir. It then creates all data except
// the seats' records. Each article is also stored under a plain key.
func (s Size) Load(ctx context.Context, db *client.DB, locus, dir, source string) error {
	const script = `{ "$0" fn new --lang ts app; cd app; cat >main.ts; npm install --omit=dev --no-audit; "$0" fn build; } >&2; cat app.wasm`
	cmd := exec.CommandContext(ctx, "sh", "-ec", script, locus)
	cmd.Dir, cmd.Stdin, cmd.Stderr = dir, strings.NewReader(source), new(strings.Builder)
	module, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("building the functions: %w: %s", err, cmd.Stderr)
	}
	_, err = db.RegisterModule(ctx, module)
	for _, t := range []*table.Table[Record]{articles, authors, mail, seats["reserve"], seats["partition"]} {
		err = errors.Join(err, tabledb.Create(ctx, db, t))
	}
	return errors.Join(err, queue.Create(ctx, db, "queues", "mail"), inBatches(ctx, db, int(s), func(tx txn.Tx, id int) error {
		a := s.article(id)
		value, err := json.Marshal(a)
		author := Record{ID: a.Author, Name: fmt.Sprint("author ", a.Author)}
		return errors.Join(err, articles.Put(tx, a), authors.Put(tx, author), tx.Put("default", fmt.Append(nil, id), value))
	}))
}

// FreeSeats writes all seats of a workload, without buyers.
func (s Size) FreeSeats(ctx context.Context, db *client.DB, workload string) error {
	return inBatches(ctx, db, int(s), func(tx txn.Tx, id int) error { return seats[workload].Put(tx, Record{Hall: "main", ID: id, Price: 40}) })
}

func inBatches(ctx context.Context, db *client.DB, n int, write func(tx txn.Tx, id int) error) error {
	const batch, atOnce = 100, 16
	return parallel.Limited(ctx, (n+batch-1)/batch, atOnce, func(ctx context.Context, i int) error {
		return tabledb.Runner(db).Transact(ctx, func(tx txn.Tx) (err error) {
			for id := i * batch; id < min(n, (i+1)*batch) && err == nil; id++ {
				err = write(tx, id)
			}
			return err
		})
	})
}
