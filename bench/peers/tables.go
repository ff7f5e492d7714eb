package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"net"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/internal/postgres"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/tableload"
	"github.com/locuskv/locus/queue"
)

const tableSize tableload.Size = 20_000

type tableRun struct {
	duration time.Duration
	locus    *cluster.Connected
	postgres *postgres.Servers
	pool     *pgxpool.Pool
}

// runTables starts and loads the stores, and reports the chosen rows.
func runTables(ctx context.Context, args []string) (err error) {
	r, rows := new(tableRun), new(regexp.Regexp)
	f := flag.NewFlagSet("peers tables", flag.ExitOnError)
	binary, programs := f.String("locus", "locus", "the nodes' binary"), f.String("postgres", "", "directory with PostgreSQL's programs")
	f.DurationVar(&r.duration, "duration", time.Second, "duration of each measurement")
	f.TextVar(rows, "rows", regexp.MustCompile(""), "the rows to measure")
	_ = f.Parse(args)
	g, err := children.NewGroup("", "locus-tables-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	if *programs != "" {
		if r.postgres, err = postgres.Start(ctx, g, *programs, func(addr string) (string, error) { return addr, nil }); err != nil {
			return err
		}
		defer r.postgres.Stop()
		if r.pool, err = openPool(ctx, r.postgres.URL, 64+1); err != nil {
			return err
		}
		defer r.pool.Close()
	}
	if r.locus, err = cluster.Launch(ctx, cluster.Options{Binary: *binary, In: g.Dir(), Args: cluster.NoSplits()}, 3, time.Minute); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.locus.Remove()) }()
	if err := tableSize.Load(ctx, r.locus.DB, *binary, g.Dir(), tableload.Source); err != nil {
		return err
	}
	return r.report(ctx, rows)
}

// report measures the rows. It prints them on standard error, which "locus bench" passes on without delay.
func (r *tableRun) report(ctx context.Context, rows *regexp.Regexp) error {
	fmt.Fprintf(os.Stderr, "%-22s %12s %12s  %-22s  %s\n", "row", "median ops/s", "of postgres", "rounds", "servers' CPU µs/op")
	for _, clients := range []int{64, 1} {
		for _, workload := range []string{"key", "get", "list", "applist", "page", "reserve", "sale", "sale+worker", "tenants"} {
			base, ratio := 0.0, "-"
			for _, via := range []string{"postgres", "http", "go"} {
				name := fmt.Sprintf("%s/%d/%s", workload, clients, via)
				if !rows.MatchString(name) || workload == "key" && via != "http" || via == "postgres" && r.pool == nil {
					continue
				}
				rates, cpu, err := r.row(ctx, workload, clients, via)
				if err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				if via == "postgres" {
					base = load.Median(rates)
				} else if base > 0 {
					ratio = fmt.Sprintf("%.2f", load.Median(rates)/base)
				}
				fmt.Fprintf(os.Stderr, "%-22s %12.0f %12s  %6.0f  %4.0f\n", name, load.Median(rates), ratio, rates, cpu)
			}
		}
	}
	return nil
}

// row frees all seats, and measures a round for each node, which gets all HTTP requests. A round has a third of the seats,
// and ends early when they are sold. Its first fifth is the warm-up.
func (r *tableRun) row(ctx context.Context, workload string, clients int, via string) (rates, cpu []float64, err error) {
	workload, drains := strings.CutSuffix(workload, "+worker")
	do, servers, sells := tableload.FromGo(r.locus.DB), r.locus.PIDs(), tableSize.Answer(workload, 0)[0].Buyer != nil
	if via == "postgres" {
		do, servers = r.query, r.postgres.PIDs
		if _, err = r.pool.Exec(ctx, fmt.Sprintf(tablesSchema, tableSize)); err == nil {
			_, err = r.pool.Exec(ctx, "VACUUM ANALYZE articles, authors, seats, mail")
		}
	} else if sells {
		err = cmp.Or(queue.Purge(ctx, r.locus.DB, "tickets", "mail"), tableSize.FreeSeats(ctx, r.locus.DB, workload))
	}
	var issued atomic.Int64
	run := func(node *cluster.Node, duration time.Duration, seats int) (ops float64) {
		first, end := int(issued.Load()), time.Now().Add(duration)
		sold, drained := make(chan int, 1), make(chan error, 1)
		if drains {
			go func() { drained <- r.drain(ctx, via, sold) }()
		}
		err = cmp.Or(err, parallel.Each(ctx, clients, func(ctx context.Context, _ int) error {
			do := do
			if via == "http" {
				conn, err := net.Dial("tcp", node.Block().HTTP)
				if err != nil {
					return err
				}
				defer conn.Close()
				do = tableload.ByHTTP(conn)
			}
			for {
				n := int(issued.Add(1)) - 1
				soldOut := sells && n+clients >= first+seats // each other client may take one more
				if err := cmp.Or(ctx.Err(), do(ctx, workload, tableSize.Answer(workload, n))); err != nil || soldOut || time.Now().After(end) {
					return err
				}
			}
		}))
		if sold <- int(issued.Load()) - first; drains && err == nil {
			err = <-drained
		}
		return float64(int(issued.Load()) - first)
	}
	for _, node := range r.locus.Nodes() {
		run(node, r.duration/4, int(tableSize)/15)
		before, begun := child.FamilyCPU(servers...), time.Now()
		ops := run(node, r.duration, 4*int(tableSize)/15)
		rates = append(rates, ops/time.Since(begun).Seconds())
		cpu = append(cpu, float64((child.FamilyCPU(servers...)-before).Microseconds())/ops)
	}
	return rates, cpu, err
}

// drain is a worker that takes mails in batches, until it has taken as many as were sold.
func (r *tableRun) drain(ctx context.Context, via string, sold <-chan int) error {
	const batch = 256
	q, err := queue.Open(ctx, r.locus.DB, "tickets", "mail", queue.Options{})
	if err != nil {
		return err
	}
	defer q.Close()
	for taken, total := 0, math.MaxInt; taken < total && err == nil; {
		var mails []string
		if via == "postgres" {
			err = pgx.BeginFunc(ctx, r.pool, func(tx pgx.Tx) (err error) {
				rows, _ := tx.Query(ctx, "DELETE FROM mail WHERE id = ANY (ARRAY (SELECT id FROM mail ORDER BY id FOR UPDATE SKIP LOCKED LIMIT $1)) RETURNING body", batch)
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
		if taken += len(mails); len(mails) < batch {
			select {
			case total = <-sold:
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	return err
}

const tablesSchema = `DROP TABLE IF EXISTS articles, authors, seats, mail;
CREATE TABLE authors (id int PRIMARY KEY, name text NOT NULL);
CREATE TABLE articles (id int PRIMARY KEY, author int NOT NULL, title text NOT NULL);
CREATE TABLE seats (id int PRIMARY KEY, hall text NOT NULL, price int NOT NULL, buyer text) WITH (fillfactor = 80);
CREATE TABLE mail (id bigserial PRIMARY KEY, body text NOT NULL);
INSERT INTO authors SELECT i, 'author ' || i FROM generate_series(1, %[1]d / 10) i;
INSERT INTO articles SELECT i, 1 + mod(i, %[1]d / 10), 'What every programmer should know about the number ' || i FROM generate_series(0, %[1]d - 1) i;
INSERT INTO seats SELECT i, 'hall ' || mod(i, 12), 40 FROM generate_series(0, %[1]d - 1) i;
CREATE INDEX ON articles (author, id);
CREATE INDEX ON seats (buyer) WHERE buyer IS NOT NULL`

// query is the client of PostgreSQL. Each operation is one prepared statement.
func (r *tableRun) query(ctx context.Context, workload string, want []tableload.Record) error {
	var rows pgx.Rows // it also has the error of Query
	switch workload {
	case "get":
		rows, _ = r.pool.Query(ctx, "SELECT * FROM articles WHERE id = $1", want[0].ID)
	case "list", "applist":
		rows, _ = r.pool.Query(ctx, "SELECT * FROM articles WHERE author = $1 ORDER BY id LIMIT 10", want[0].Author)
	case "page":
		rows, _ = r.pool.Query(ctx, "SELECT a.*, name FROM articles a JOIN authors ON authors.id = author ORDER BY a.id DESC LIMIT 20")
	case "reserve", "sale", "tenants":
		rows, _ = r.pool.Query(ctx, `WITH sold AS (UPDATE seats SET buyer = $2 WHERE id = $1 AND buyer IS NULL RETURNING *),
			sent AS (INSERT INTO mail (body) SELECT 'To ' || buyer || ': seat ' || id || ' is yours.' FROM sold)
			SELECT * FROM sold`, want[0].ID, want[0].Buyer)
	}
	got, err := pgx.CollectRows(rows, pgx.RowToStructByNameLax[tableload.Record])
	return tableload.Check(want, got, err)
}
