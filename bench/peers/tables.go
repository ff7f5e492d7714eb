package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/internal/contest"
	"github.com/locuskv/locus/bench/internal/postgres"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/tableload"
	"github.com/locuskv/locus/queue"
)

const tableSize tableload.Size = 20_000

// maxClients is the number of clients in the busy rows.
const maxClients = 64

// tableWorkloads are the workloads in the order of the report.
var tableWorkloads = []string{
	"sale", "mine", "sale+worker", "tenants", "reserve", "key", "get", "list", "applist", "page",
}

// tableRun is the state of "peers tables".
type tableRun struct {
	plan     contest.Plan
	locus    *cluster.Connected
	doors    []string // the addresses at which the nodes serve HTTP, behind the delay of --rtt
	postgres *postgres.Servers
	pool     *pgxpool.Pool
	stocks   map[string]*stock       // by workload in Locus, and one for PostgreSQL
	node     map[string]*nodeProcess // by driver
}

// runTables starts and loads the stores, and reports the chosen rows.
func runTables(ctx context.Context, args []string) (err error) {
	r := &tableRun{stocks: map[string]*stock{}, node: map[string]*nodeProcess{}}
	rows := new(regexp.Regexp)
	f := flag.NewFlagSet("peers tables", flag.ExitOnError)
	binary := f.String("locus", "locus", "the nodes' binary")
	programs := f.String("postgres", "", "directory with PostgreSQL's programs")
	typescript := f.String("typescript", "", "directory of the TypeScript client")
	rtt := f.Duration("rtt", 0, "delay to add to each round trip")
	f.IntVar(&r.plan.Rounds, "rounds", 3, "number of measurements per row")
	f.DurationVar(&r.plan.Duration, "duration", time.Second, "duration of each measurement")
	f.TextVar(rows, "rows", regexp.MustCompile(""), "the rows to measure")
	_ = f.Parse(args)
	r.plan.Warmup = min(r.plan.Duration/4, time.Second)
	r.plan.Logf = func(string, ...any) {}

	g, err := children.NewGroup("", "locus-tables-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	links := cluster.NewLinks(*rtt)
	defer links.Close()

	if *programs != "" {
		if r.postgres, err = postgres.Start(ctx, g, *programs, links.Front); err != nil {
			return err
		}
		defer r.postgres.Stop()
		if r.pool, err = openPool(ctx, r.postgres.URL, maxClients+1); err != nil { // one more for the worker
			return err
		}
		defer r.pool.Close()
		schema := fmt.Sprintf(tablesSchema, tableSize, tableload.FirstOwnedSeat, tableload.SeatsPerOwner)
		if err := r.maintain(ctx, schema, ""); err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "postgres %s: %s\n", r.postgres.Version, strings.Join(postgres.Settings, ", "))
	}

	options := cluster.Options{Binary: *binary, In: g.Dir(), Args: cluster.NoSplits(), RTT: *rtt}
	if r.locus, err = cluster.Launch(ctx, options, 3, time.Minute); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.locus.Remove()) }()
	for _, node := range r.locus.Nodes() {
		door, err := links.Front(node.Block().HTTP)
		if err != nil {
			return err
		}
		r.doors = append(r.doors, door)
	}
	if err := tableSize.Load(ctx, r.locus.DB, *binary, g.Dir(), tableload.Source); err != nil {
		return err
	}
	if *typescript != "" {
		if err := r.startNode(ctx, g, *typescript); err != nil {
			return err
		}
	}

	return r.report(ctx, rows)
}

// report measures the rows. It prints them on standard error, which "locus bench" passes on without delay.
func (r *tableRun) report(ctx context.Context, rows *regexp.Regexp) error {
	fmt.Fprintf(os.Stderr, "%s\n%-24s %12s %12s %11s  %-22s  %s\n", load.TieRule,
		"row", "median ops/s", "of postgres", "connections", "rounds", "CPU µs/op: client + servers")
	for _, clients := range []int{maxClients, 1} {
		for _, workload := range tableWorkloads {
			var chosen []*tableRow
			for _, via := range append([]string{"postgres", "http", "go"}, nodeDrivers...) {
				row := r.newRow(workload, clients, via)
				implemented := workload != "key" || via == "http"
				if slices.Contains(nodeDrivers, via) {
					implemented = row.node != nil && slices.Contains(nodeWorkloads, workload)
				}
				running := !row.onPostgres || r.pool != nil
				if rows.MatchString(row.Name) && implemented && running {
					chosen = append(chosen, row)
				}
			}

			entries := lists.Map(chosen, func(row *tableRow) *contest.Entry { return &row.Entry })
			if err := r.plan.Run(ctx, entries); err != nil {
				return err
			}

			printRows(chosen)
		}
	}
	return nil
}

// printRows compares each row of Locus with the fastest driver of PostgreSQL in the same language.
func printRows(rows []*tableRow) {
	for _, row := range rows {
		var base []float64
		for _, peer := range rows {
			sameLanguage := (peer.node == nil) == (row.node == nil)
			if peer.onPostgres && !row.onPostgres && sameLanguage && load.Median(peer.Rates) > load.Median(base) {
				base = peer.Rates
			}
		}
		fmt.Fprintf(os.Stderr, "%-24s %12.0f %12s %11s  %6.0f  %4.0f + %4.0f\n",
			row.Name, load.Median(row.Rates), load.Verdict(row.Rates, base),
			row.connections(), row.Rates, row.clientCPU, row.serverCPU)
	}
}

// maintain runs statements on PostgreSQL. It then vacuums and analyzes the given tables, or all if tables is empty, so
// that autovacuum does not do that during a measurement.
func (r *tableRun) maintain(ctx context.Context, sql, tables string) error {
	if _, err := r.pool.Exec(ctx, sql); err != nil {
		return err
	}
	_, err := r.pool.Exec(ctx, "VACUUM ANALYZE "+tables)
	return err
}

// drain is a worker that takes mails in batches, until it has taken one for each sale. The number of sales arrives on
// sold when the clients have stopped.
func (r *tableRun) drain(ctx context.Context, via string, sold <-chan int) error {
	const batch = 256
	q, err := queue.Open(ctx, r.locus.DB, "tickets", "mail", queue.Options{})
	if err != nil {
		return err
	}
	defer q.Close()

	taken := 0
	total := math.MaxInt // until the number of sales is known
	for taken < total && err == nil {
		var mails []string
		if via == "postgres" {
			err = pgx.BeginFunc(ctx, r.pool, func(tx pgx.Tx) (err error) {
				// CollectRows also returns the error of Query.
				rows, _ := tx.Query(ctx, "DELETE FROM mail WHERE id = ANY "+
					"(ARRAY (SELECT id FROM mail ORDER BY id FOR UPDATE SKIP LOCKED LIMIT $1)) RETURNING body", batch)
				mails, err = pgx.CollectRows(rows, pgx.RowTo[string])
				return err
			})
		} else if jobs, failed := q.PollBatch(ctx, batch, 0); failed != queue.ErrNoJob {
			for _, job := range jobs {
				mails = append(mails, job.Text())
			}
			_, err = q.AckBatch(ctx, mails)
			err = cmp.Or(failed, err)
		}

		taken += len(mails)
		if len(mails) < batch {
			select {
			case total = <-sold:
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	return err
}

// tablesSchema creates PostgreSQL's tables and fills them. Its arguments are the size of the data, the first owned seat
// and the number of seats per owner.
const tablesSchema = `
CREATE TABLE authors (id int PRIMARY KEY, name text NOT NULL);
CREATE TABLE articles (id int PRIMARY KEY, author int NOT NULL, title text NOT NULL);
CREATE TABLE seats (id int PRIMARY KEY, hall text NOT NULL, price int NOT NULL, buyer text) WITH (fillfactor = 80);
CREATE TABLE mail (id bigserial PRIMARY KEY, body text NOT NULL);
INSERT INTO authors SELECT i, 'author ' || i FROM generate_series(1, %[1]d / 10) i;
INSERT INTO articles SELECT i, 1 + mod(i, %[1]d / 10), 'What every programmer should know about the number ' || i
	FROM generate_series(0, %[1]d - 1) i;
INSERT INTO seats SELECT %[2]d + i, '', 40, 'owner ' || mod(i, %[1]d / %[3]d) FROM generate_series(0, %[1]d - 1) i;
CREATE INDEX ON articles (author, id);
CREATE INDEX ON seats (buyer, id) WHERE buyer IS NOT NULL`

// listStatement and saleStatement each serve several workloads.
const (
	listStatement = "SELECT * FROM articles WHERE author = $1 ORDER BY id LIMIT 10"
	saleStatement = `WITH sold AS (UPDATE seats SET buyer = $1 WHERE id = $2 AND buyer IS NULL RETURNING *),
		sent AS (INSERT INTO mail (body) SELECT 'To ' || buyer || ': seat ' || id || ' is yours.' FROM sold)
		SELECT * FROM sold`
)

// statements has each workload's statement, which all drivers of PostgreSQL prepare. For the sake of postgres.js, each
// parameter occurs once, in the order of the numbers.
var statements = map[string]string{
	"get":     "SELECT * FROM articles WHERE id = $1",
	"list":    listStatement,
	"applist": listStatement,
	"mine":    "SELECT id, price, buyer FROM seats WHERE buyer = $1 ORDER BY id",
	"page":    "SELECT a.*, name FROM articles a JOIN authors ON authors.id = author ORDER BY a.id DESC LIMIT 20",
	"reserve": saleStatement,
	"sale":    saleStatement,
	"tenants": saleStatement,
}

// query is the client of PostgreSQL in Go.
func (r *tableRun) query(ctx context.Context, workload string, want []tableload.Record) error {
	var args []any
	switch workload {
	case "get":
		args = []any{want[0].ID}
	case "list", "applist":
		args = []any{want[0].Author}
	case "mine":
		args = []any{want[0].Buyer}
	case "reserve", "sale", "tenants":
		args = []any{want[0].Buyer, want[0].ID}
	}
	rows, _ := r.pool.Query(ctx, statements[workload], args...) // CollectRows also returns the error of Query
	got, err := pgx.CollectRows(rows, pgx.RowToStructByNameLax[tableload.Record])
	return tableload.Check(want, got, err)
}
