package sidebyside

import (
	"cmp"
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
	"github.com/locuskv/locus/bench/internal/contest"
	"github.com/locuskv/locus/bench/internal/postgres"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/bench/tpcc/locustpcc"
)

// TPCC configures a run of the TPC-C benchmark on temporary clusters.
type TPCC struct {
	tpcc.Options
	// Locus, Helper and Parent are as in Options.
	Locus, Helper, Parent string
	// Rounds is how often each row is measured; 0: once.
	Rounds int
	// Etcd also runs the closest rows on etcd.
	Etcd bool
	// Postgres, Connections and RTT are as in Options.
	Postgres    string
	Connections int
	RTT         time.Duration
}

// TPCCResult is the result of the TPC-C benchmark, also in JSON.
type TPCCResult struct {
	Disclaimer string        `json:"disclaimer"`
	System     string        `json:"system"`
	CPUs       int           `json:"cpus"`
	InMemory   bool          `json:"in_memory,omitempty"`
	Warehouses int64         `json:"warehouses"`
	Scale      float64       `json:"scale"`
	Seconds    float64       `json:"seconds"` // of each row in a round
	Rounds     int           `json:"rounds"`
	Locus      *tpcc.Report  `json:"locus"`
	Etcd       *tpcc.Report  `json:"etcd,omitempty"`
	Postgres   *TPCCPostgres `json:"postgres,omitempty"`
	Delay      *Delay        `json:"delay,omitempty"`
}

// TPCCPostgres is the result of PostgreSQL's stored functions. Its rows have the form tpcc.Native.
type TPCCPostgres struct {
	*tpcc.Report
	Isolation   string   `json:"isolation"`
	Connections int      `json:"connections"` // 0 if each row has its own number
	Settings    []string `json:"settings"`
}

// Validate checks the options. Its errors use the names of the flags.
func (o *TPCC) Validate() error {
	return cmp.Or(o.Options.Validate(), validateRounds(cmp.Or(o.Rounds, 1)),
		validateConnections(o.Postgres, o.Connections), cluster.ValidateRTT(o.RTT))
}

// NewTPCCResult returns a result without reports.
func NewTPCCResult(o tpcc.Options) *TPCCResult {
	return &TPCCResult{
		Disclaimer: tpcc.Disclaimer, System: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.NumCPU(),
		Warehouses: o.Warehouses, Scale: o.Scale, Seconds: o.Duration.Seconds(), Rounds: 1,
	}
}

// Run starts and loads three nodes of Locus, of PostgreSQL and of etcd, measures them in turns, and checks their data.
func (o TPCC) Run(ctx context.Context) (r *TPCCResult, err error) {
	g, err := children.NewGroup(o.Parent, "locus-tpcc-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	if (o.Etcd || o.Postgres != "") && o.Helper == "" {
		o.Logf("building the helper for the peers")
		if o.Helper, err = BuildHelper(ctx, g, io.Discard); err != nil {
			return nil, err
		}
	}
	r = NewTPCCResult(o.Options)
	r.InMemory, r.Rounds = children.InMemory(g.Dir()), cmp.Or(o.Rounds, 1)
	links := cluster.NewLinks(o.RTT) // of the peers
	defer links.Close()
	if r.Delay, err = measureDelay(links, o.RTT); err != nil {
		return nil, err
	}
	o.Logf("starting three nodes of each store, data in %s", g.Dir())
	options := cluster.Options{Binary: o.Locus, In: g.Dir(), Args: cluster.NoSplits("--bench-functions"), RTT: o.RTT}
	c, err := cluster.Launch(ctx, options, nodes, startWithin)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Remove()) }()
	r.Locus = &tpcc.Report{Version: c.Version}
	sets, err := o.onLocus(ctx, c, r.Locus)
	if err != nil {
		return nil, err
	}
	if o.Postgres != "" {
		servers, err := postgres.Start(ctx, g, o.Postgres, links.Front)
		if err != nil {
			return nil, err
		}
		defer servers.Stop()
		r.Postgres = &TPCCPostgres{&tpcc.Report{Version: servers.Version}, "READ COMMITTED with row locks", o.Connections, postgres.Settings}
		sets = append(sets, o.onPostgres(g, servers, r.Postgres.Report))
	}
	if o.Etcd {
		servers, err := startEtcd(ctx, g, o.Helper, links)
		if err != nil {
			return nil, err
		}
		r.Etcd = &tpcc.Report{Version: servers.Version}
		sets = append(sets, o.onEtcd(g, servers, r.Etcd))
	}
	return r, compareTPCC(ctx, contest.Plan{Rounds: r.Rounds, Duration: o.Duration, Warmup: o.Warmup, Logf: o.Logf}, sets)
}

// onLocus returns a data set for each layout that the rows use.
func (o TPCC) onLocus(ctx context.Context, c *cluster.Connected, report *tpcc.Report) (sets []*dataSet, _ error) {
	for _, o.Rows = range locustpcc.Layouts(o.Rows) {
		store, err := locustpcc.Open(ctx, c.DB, o.Options)
		if err != nil {
			return nil, err
		}
		d := newDataSet("locus", o.Options, c.PIDs(), report)
		d.do = func(ctx context.Context, step tpcc.Step, _ int) error { return d.session.Do(ctx, store, step) }
		sets = append(sets, d)
	}
	return sets, nil
}

// onEtcd returns the data set for the rows that are closest to those of Locus.
func (o TPCC) onEtcd(g *children.Group, servers *Etcd, report *tpcc.Report) *dataSet {
	var rows tpcc.Rows
	for _, row := range o.Rows {
		if row == row.Basic() || !slices.Contains(slices.Concat(o.Rows, rows), row.Basic()) {
			rows = append(rows, row.Basic())
		}
	}
	o.Rows = rows
	d := newDataSet("etcd", o.Options, servers.pids, report)
	d.candidates = contest.Multiplexed
	d.do = o.inHelper(g, d, "--addr="+strings.Join(servers.Addrs, ","), servers.running)
	return d
}

// onPostgres returns the data set for the stored functions, with a row for each number of terminals.
func (o TPCC) onPostgres(g *children.Group, servers *postgres.Servers, report *tpcc.Report) *dataSet {
	var rows tpcc.Rows
	for _, row := range o.Rows {
		row.Form = tpcc.Native
		if !slices.Contains(rows, row) {
			rows = append(rows, row)
		}
	}
	o.Rows = rows
	d := newDataSet("postgres", o.Options, servers.PIDs, report)
	d.candidates = func(terminals int) []int { return postgresPools(terminals, o.Connections) }
	d.do = o.inHelper(g, d, "--postgres="+servers.URL, servers.Running)
	return d
}

// inHelper runs each step of a data set in a new process of the helper, on the peer that the flag leads to.
func (o TPCC) inHelper(g *children.Group, d *dataSet, flag string, running func() error) stepFunc {
	return func(ctx context.Context, step tpcc.Step, connections int) error {
		session, err := json.Marshal(d.session)
		if err != nil {
			return err
		}
		args := []string{"tpcc", flag, "--step=" + string(step), "--session=" + string(session), fmt.Sprint("--conns=", connections)}
		out, err := g.Run(ctx, children.Spec{Name: d.name + " tpcc", Path: o.Helper, Args: args}, io.Discard)
		if err := errors.Join(err, running()); err != nil {
			return err
		}
		return json.Unmarshal(out, &d.session)
	}
}
