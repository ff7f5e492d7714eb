package sidebyside

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/cluster"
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
	Seconds    float64       `json:"seconds"` // of each row
	Locus      *tpcc.Report  `json:"locus"`
	Etcd       *tpcc.Report  `json:"etcd,omitempty"`
	Postgres   *TPCCPostgres `json:"postgres,omitempty"`
	Delay      *Delay        `json:"delay,omitempty"`
}

// TPCCPostgres is the result of PostgreSQL's stored functions. Its rows have the form tpcc.Native.
type TPCCPostgres struct {
	*tpcc.Report
	Isolation   string   `json:"isolation"`
	Connections int      `json:"connections"`
	Settings    []string `json:"settings"`
}

// Validate checks the options. Its errors use the names of the flags.
func (o *TPCC) Validate() error {
	return cmp.Or(o.Options.Validate(), validateConnections(o.Postgres, o.Connections), cluster.ValidateRTT(o.RTT))
}

// NewTPCCResult returns a result without reports.
func NewTPCCResult(o tpcc.Options) *TPCCResult {
	return &TPCCResult{
		Disclaimer: tpcc.Disclaimer, System: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.NumCPU(),
		Warehouses: o.Warehouses, Scale: o.Scale, Seconds: o.Duration.Seconds(),
	}
}

// Run measures three nodes of Locus, of PostgreSQL and of etcd one after another, so that each store has the machine to itself.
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
	r.InMemory = children.InMemory(g.Dir())
	links := cluster.NewLinks(o.RTT) // of the peers
	defer links.Close()
	if r.Delay, err = measureDelay(links, o.RTT); err != nil {
		return nil, err
	}
	if r.Locus, err = o.onLocus(ctx, g); err == nil && o.Postgres != "" {
		r.Postgres, err = o.onPostgres(ctx, g, links)
	}
	if err == nil && o.Etcd {
		r.Etcd, err = o.onEtcd(ctx, g, links)
	}
	return r, err
}

func (o TPCC) onLocus(ctx context.Context, g *children.Group) (_ *tpcc.Report, err error) {
	o.Logf("starting three nodes of Locus, data in %s", g.Dir())
	options := cluster.Options{Binary: o.Locus, In: g.Dir(), Args: cluster.NoSplits("--bench-functions"), RTT: o.RTT}
	c, err := cluster.Launch(ctx, options, nodes, startWithin)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Remove()) }()
	o.PIDs = c.PIDs()
	return locustpcc.Run(ctx, c.DB, o.Options)
}

func (o TPCC) onEtcd(ctx context.Context, g *children.Group, links *cluster.Links) (*tpcc.Report, error) {
	var rows tpcc.Rows
	for _, row := range o.Rows {
		if row == row.Basic() || !slices.Contains(slices.Concat(o.Rows, rows), row.Basic()) {
			rows = append(rows, row.Basic())
		}
	}
	o.Logf("starting three nodes of etcd, loading them, and measuring %s", &rows)
	servers, err := startEtcd(ctx, g, o.Helper, links)
	if err != nil {
		return nil, err
	}
	o.Rows, o.PIDs = rows, servers.pids
	report, err := o.inHelper(ctx, g, "etcd", servers.Version, "--addr="+strings.Join(servers.Addrs, ","))
	return report, errors.Join(err, servers.running())
}

// onPostgres measures the stored functions once for each number of terminals.
func (o TPCC) onPostgres(ctx context.Context, g *children.Group, links *cluster.Links) (*TPCCPostgres, error) {
	var rows tpcc.Rows
	for _, row := range o.Rows {
		if row.Form = tpcc.Native; !slices.Contains(rows, row) {
			rows = append(rows, row)
		}
	}
	o.Logf("starting three servers of PostgreSQL, loading them, and measuring %s", &rows)
	servers, err := postgres.Start(ctx, g, o.Postgres, links.Front)
	if err != nil {
		return nil, err
	}
	defer servers.Stop()
	o.Rows, o.PIDs = rows, servers.PIDs
	report, err := o.inHelper(ctx, g, "postgres", servers.Version, "--postgres="+servers.URL, fmt.Sprint("--conns=", o.Connections))
	result := &TPCCPostgres{Report: report, Isolation: "READ COMMITTED with row locks", Connections: o.Connections, Settings: postgres.Settings}
	return result, errors.Join(err, servers.Running())
}

// inHelper runs the benchmark on the peer that the flags lead to.
func (o TPCC) inHelper(ctx context.Context, g *children.Group, name, version string, flags ...string) (*tpcc.Report, error) {
	o.PIDs = append(slices.Clip(o.PIDs), os.Getpid()) // this process has the proxies, which count for Locus too
	options, err := json.Marshal(o.Options)
	if err != nil {
		return nil, err
	}
	args := append([]string{"tpcc", "--options=" + string(options)}, flags...)
	out, err := g.Run(ctx, children.Spec{Name: name + " tpcc", Path: o.Helper, Args: args}, io.Discard)
	if err != nil {
		return nil, err
	}
	report := new(tpcc.Report)
	if err := json.Unmarshal(out, report); err != nil {
		return nil, fmt.Errorf("the report of %s: %w", name, err)
	}
	report.Version = version
	return report, nil
}
