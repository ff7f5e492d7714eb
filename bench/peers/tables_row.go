package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/internal/contest"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/tableload"
	"github.com/locuskv/locus/queue"
)

// tableRow is a workload on tables, with a number of clients that use one protocol.
type tableRow struct {
	contest.Entry
	run           *tableRun
	workload, via string
	clients       int
	drains        bool // a worker takes the mails
	stock         *stock
	onPostgres    bool
	node          *nodeProcess // nil if the clients are goroutines
	warm          bool         // Node.js has run the row before

	// These are the CPU times of each round, in microseconds per operation.
	clientCPU, serverCPU []float64
}

// stock numbers the operations on a table. A sale takes the seat with its number, so no seat is sold twice.
type stock struct {
	issued atomic.Int64
	seats  int     // the number of seats that were created
	rate   float64 // the sales per second for which a turn gets seats
}

// errSoldOut ends a turn that has too few seats.
var errSoldOut = errors.New("the seats are sold out")

func (r *tableRun) newRow(workload string, clients int, via string) *tableRow {
	row := &tableRow{run: r, via: via, clients: clients, stock: new(stock), node: r.node[via]}
	row.Name = fmt.Sprintf("%s/%d/%s", workload, clients, via)
	row.Measure = row.measure
	row.workload, row.drains = strings.CutSuffix(workload, "+worker")
	switch via {
	case "http":
		row.Candidates = contest.Pooled(clients, 0)
	case "postgres":
		row.onPostgres = true
		row.Candidates = contest.Pooled(clients, 0)
	case "pg", "postgres.js":
		// These drivers pipeline, so even one connection for all callers may be best.
		row.onPostgres = true
		for n := clients; n > 0; n /= 2 {
			row.Candidates = append(row.Candidates, n)
		}
	}

	// Rows that sell from the same table share its stock. PostgreSQL has one table of seats for all workloads.
	if tableload.Sells(row.workload) {
		table := row.workload
		if row.onPostgres {
			table = "postgres"
		}
		row.stock = cmp.Or(r.stocks[table], &stock{rate: 1000})
		r.stocks[table] = row.stock
	}
	return row
}

func (row *tableRow) connections() string {
	if row.Connections == 0 {
		return "-"
	}
	return fmt.Sprint(row.Connections)
}

// measure runs a turn. If the seats do not last for its whole duration, it repeats the turn with more.
func (row *tableRow) measure(ctx context.Context, t contest.Turn) (float64, error) {
	if row.node != nil && !row.warm {
		t.Warmup = 4 * row.run.plan.Warmup // V8 compiles the hot code
		row.warm = true
	}
	rate, err := row.turn(ctx, t)
	for errors.Is(err, errSoldOut) {
		row.stock.rate *= 2
		rate, err = row.turn(ctx, t)
	}
	row.stock.rate = max(row.stock.rate, 1.5*rate)
	return rate, err
}

// turn creates the seats, connects the clients, warms up, and returns the operations per second that it then measures.
func (row *tableRow) turn(ctx context.Context, t contest.Turn) (float64, error) {
	if err := row.restock(ctx, t.Warmup+t.Duration); err != nil {
		return 0, err
	}
	pool, closeAll, err := row.connect(cmp.Or(t.Connections, row.clients))
	defer closeAll()
	if err != nil {
		return 0, err
	}

	servers := row.run.locus.PIDs()
	if row.onPostgres {
		servers = row.run.postgres.PIDs
	}
	client := os.Getpid()
	work := func(d time.Duration) (int, error) { return row.work(ctx, pool, d) }
	if row.node != nil {
		client = row.node.PID()
		work = func(d time.Duration) (int, error) { return row.workInNode(t.Connections, d) }
	}
	if !t.Probe {
		contest.AwaitQuiet(ctx, t.Duration, func() time.Duration {
			return child.FamilyCPU(append(servers, os.Getpid())...)
		})
	}
	if _, err := work(t.Warmup); err != nil {
		return 0, err
	}

	before := child.FamilyCPU(servers...)
	clientBefore, _ := child.UsageOf(client) // zero if the system does not report it
	begun := time.Now()
	ops, err := work(t.Duration)
	rate := float64(ops) / time.Since(begun).Seconds()
	if err == nil && !t.Probe {
		used := child.FamilyCPU(servers...) - before
		row.serverCPU = append(row.serverCPU, float64(used.Microseconds())/float64(ops))
		clientAfter, _ := child.UsageOf(client)
		used = clientAfter.CPU - clientBefore.CPU
		row.clientCPU = append(row.clientCPU, float64(used.Microseconds())/float64(ops))
	}
	return rate, err
}

// restock creates the seats for a turn that sells them, and gives a worker an empty queue.
func (row *tableRow) restock(ctx context.Context, length time.Duration) (err error) {
	if !tableload.Sells(row.workload) {
		return nil
	}
	r := row.run
	s := row.stock
	from := s.seats
	s.seats = max(from, int(s.issued.Load())+int(s.rate*length.Seconds())+4*row.clients)

	if row.onPostgres {
		sql := fmt.Sprintf("INSERT INTO seats SELECT i, 'hall ' || mod(i, 12), 40 FROM generate_series(%d, %d) i",
			from, s.seats-1)
		if row.drains {
			sql += "; TRUNCATE mail"
		}
		return r.maintain(ctx, sql, "seats, mail")
	}

	if row.drains {
		err = queue.Purge(ctx, r.locus.DB, "tickets", "mail")
	}
	addErr := tableload.AddSeats(ctx, r.locus.DB, row.workload, from, s.seats)
	return cmp.Or(err, addErr)
}

// connect returns a pool of n connections, which the clients take in turn. HTTP connections are spread over the nodes,
// as a load balancer spreads them, so the pool has at least one for each node. The caller must call closeAll,
// even after an error. The pool stays empty for Node.js, which has its own connections.
func (row *tableRow) connect(n int) (pool chan tableload.Client, closeAll func(), err error) {
	var conns []net.Conn
	closeAll = func() {
		for _, conn := range conns {
			_ = conn.Close()
		}
	}

	r := row.run
	pool = make(chan tableload.Client, max(n, len(r.doors)))
	for i := range cap(pool) {
		switch row.via {
		case "postgres":
			pool <- r.query // the driver reuses its most recent connections, so the others stay idle
		case "go":
			pool <- tableload.FromGo(r.locus.DB)
		case "http":
			conn, err := net.Dial("tcp", r.doors[i%len(r.doors)])
			if err != nil {
				return nil, closeAll, err
			}
			conns = append(conns, conn)
			pool <- tableload.ByHTTP(conn)
		}
	}
	return pool, closeAll, nil
}

// work runs the clients for a time, waits for the worker, and returns the number of operations.
func (row *tableRow) work(
	ctx context.Context, pool chan tableload.Client, duration time.Duration,
) (ops int, err error) {
	s := row.stock
	sells := tableload.Sells(row.workload)
	first := int(s.issued.Load())
	end := time.Now().Add(duration)

	sold := make(chan int, 1)
	drained := make(chan error, 1)
	if row.drains {
		go func() { drained <- row.run.drain(ctx, row.via, sold) }()
	}

	// The clients go on only while a seat is left for each of them, because all of them may pass this test at once.
	soldOut := func() bool { return sells && int(s.issued.Load())+row.clients > s.seats }
	err = parallel.Each(ctx, row.clients, func(ctx context.Context, _ int) error {
		for !soldOut() {
			do := <-pool
			canceled := ctx.Err() // the HTTP client ignores ctx
			want := tableSize.Answer(row.workload, int(s.issued.Add(1))-1)
			err := do(ctx, row.workload, want)
			err = cmp.Or(canceled, err)
			pool <- do
			if err != nil || time.Now().After(end) {
				return err
			}
		}
		return nil
	})

	ops = int(s.issued.Load()) - first
	sold <- ops
	if row.drains && err == nil {
		err = <-drained
	}
	if err == nil && soldOut() {
		err = errSoldOut
	}
	return ops, err
}
