// Package watch measures change feeds, triggers, tasks and messages on three real nodes, and the watches of etcd beside them. It
// is the library behind "locus bench watch".
//
// Writers and watchers share one process. A client cannot observe the moment of a commit, so the row delay has two bounds:
// from the acknowledgement of a put to its delivery, which can be negative, and from the start of the put. Triggers, tasks
// and messages increment counters, and are timed until all increments have been applied.
//
// A round measures each row once, on one store after the other, so that changes of the machine's speed affect all alike. The
// workloads that both stores have are in bench/load/feedload, and those of functions in functions.go. Start with Run.
package watch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/bench/load/feedload"
	"github.com/locuskv/locus/bench/load/sidebyside"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/retry"
)

// Options configures Run. Begin with Defaults.
type Options struct {
	feedload.Options
	// Binary and Helper are the paths of locus and of bench/peers. If Helper is empty, it is built.
	Binary, Helper string
	NoEtcd         bool
	// Parent is the directory in which the temporary directory is created; empty: the system's.
	Parent string
	Rounds int
	Ranges int      // of each keyspace
	Rows   []string // names of the rows to measure
	// Log, if not nil, is called with lines about the progress.
	Log func(string)
}

// Defaults returns the options for which Locus has aims.
func Defaults() Options {
	return Options{Options: feedload.Defaults(), Rounds: 5, Ranges: 1, Rows: rowNames()}
}

// Validate checks the options. Its errors use the names of the flags.
func (o Options) Validate() error {
	switch {
	case o.Rounds < 1 || o.Rounds > 1000:
		return fmt.Errorf("--rounds %d is not between 1 and 1000", o.Rounds)
	case o.Ranges < 1 || o.Ranges > 100:
		return fmt.Errorf("--ranges %d is not between 1 and 100", o.Ranges)
	case len(o.Rows) == 0:
		return errors.New("--rows names no row")
	}
	for _, name := range o.Rows {
		if !slices.Contains(rowNames(), name) {
			return fmt.Errorf("--rows: %q is none of %s", name, strings.Join(rowNames(), ", "))
		}
	}
	return o.Options.Validate()
}

const (
	nodes = 3
	// A turn begins when the nodes of both stores have used less than quiet CPUs for settleLook, or after settleWithin.
	quiet        = 0.25
	settleLook   = 200 * time.Millisecond
	settleWithin = 10 * time.Second
)

// measurement is the state of one run.
type measurement struct {
	o         Options
	group     *children.Group
	cluster   *cluster.Connected
	db        *client.DB
	etcd      *sidebyside.Etcd // nil: it is left out
	keyspaces int              // the number of keyspaces that were created
	temporary []string         // the keyspaces of the present turn
}

// Run starts the stores and measures. Any operation that fails is an error. It leaves no process and no file behind.
func Run(ctx context.Context, o Options) (r *Report, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if o.Log == nil {
		o.Log = func(string) {}
	}
	m := &measurement{o: o}
	if m.group, err = children.NewGroup(o.Parent, "locus-watch-"); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, m.close()) }()
	r = newReport(o)
	r.System = runtime.GOOS + "/" + runtime.GOARCH
	r.CPUs = runtime.NumCPU()
	r.InMemory = children.InMemory(m.group.Dir())
	if err := m.start(ctx, r); err != nil {
		return nil, err
	}
	for round := range o.Rounds {
		for _, row := range r.Rows {
			if err := m.measure(ctx, row, round); err != nil {
				return nil, fmt.Errorf("%s, round %d: %w", row.Name, round+1, err)
			}
		}
	}
	r.finish()
	return r, nil
}

func (m *measurement) start(ctx context.Context, r *Report) (err error) {
	if !m.o.NoEtcd && slices.ContainsFunc(r.Rows, func(row *Row) bool { return ofFeeds(row.Name) }) {
		if m.o.Helper == "" {
			m.o.Log("building the helper for etcd")
			if m.o.Helper, err = sidebyside.BuildHelper(ctx, m.group, io.Discard); err != nil {
				return fmt.Errorf("%w; --no-etcd measures Locus alone", err)
			}
		}
		if m.etcd, err = sidebyside.StartEtcd(ctx, m.group, m.o.Helper); err != nil {
			return err
		}
		r.Etcd = m.etcd.Version
	}
	o := cluster.Options{Binary: m.o.Binary, In: m.group.Dir(), Args: cluster.NoSplits("--bench-functions")}
	if m.cluster, err = cluster.Launch(ctx, o, nodes, feedload.Patience); err != nil {
		return err
	}
	for _, n := range m.cluster.Nodes() {
		m.o.Log(fmt.Sprintf("%s has its profiles at http://%s/debug/pprof", n.Name(), n.Block().HTTP))
	}
	m.db, r.Locus = m.cluster.DB, m.cluster.Version
	return m.createWatched(ctx)
}

func (m *measurement) close() (err error) {
	if m.cluster != nil {
		err = m.cluster.Remove()
	}
	return errors.Join(err, m.group.Close())
}

// measure gives each store a turn at a row.
func (m *measurement) measure(ctx context.Context, row *Row, round int) error {
	turn := func(store string, side *Side, measure func(context.Context, string) (feedload.Result, error)) error {
		r, err := measure(ctx, row.Name)
		if err != nil {
			return fmt.Errorf("%s: %w", store, err)
		}
		side.Rounds = append(side.Rounds, r)
		m.o.Log(fmt.Sprintf("round %d of %d: %s, %s: %.0f %s", round+1, m.o.Rounds, row.Name, store, r.Rate, row.Unit))
		return nil
	}
	if !ofFeeds(row.Name) {
		return turn("locus", &row.Locus, m.functionTurn)
	}
	if err := turn("locus", &row.Locus, m.feedTurn); err != nil || m.etcd == nil {
		return err
	}
	return turn("etcd", &row.Etcd, m.etcdTurn)
}

func (m *measurement) etcdTurn(ctx context.Context, workload string) (r feedload.Result, err error) {
	m.awaitQuiet(ctx)
	args := append(m.o.Args(), "--workload="+workload, "--addr="+strings.Join(m.etcd.Addrs, ","))
	out, err := m.group.Run(ctx, children.Spec{Name: "etcd watch", Path: m.o.Helper, Args: append([]string{"watch"}, args...)}, io.Discard)
	if err != nil {
		return r, err
	}
	return r, json.Unmarshal(out, &r)
}

// awaitQuiet lets the nodes finish what the turn before has left, such as compactions.
func (m *measurement) awaitQuiet(ctx context.Context) {
	for begun := time.Now(); time.Since(begun) < settleWithin; {
		before := m.cpu()
		if retry.Sleep(ctx, settleLook) != nil || (m.cpu()-before).Seconds() < quiet*settleLook.Seconds() {
			return
		}
	}
}

// cpu returns the CPU time that all nodes have used, as far as the system reports it.
func (m *measurement) cpu() (sum time.Duration) {
	if m.etcd != nil {
		sum = m.etcd.CPU()
	}
	u, _ := child.UsageOf(m.cluster.PIDs()...)
	return sum + u.CPU
}
