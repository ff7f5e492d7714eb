package sidebyside

import (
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
	// RTT is as in Options.
	RTT time.Duration
}

// TPCCResult is the result of the TPC-C benchmark, also in JSON.
type TPCCResult struct {
	Disclaimer string       `json:"disclaimer"`
	System     string       `json:"system"`
	CPUs       int          `json:"cpus"`
	InMemory   bool         `json:"in_memory,omitempty"`
	Warehouses int64        `json:"warehouses"`
	Scale      float64      `json:"scale"`
	Seconds    float64      `json:"seconds"` // of each row
	Locus      *tpcc.Report `json:"locus"`
	Etcd       *tpcc.Report `json:"etcd,omitempty"`
	Delay      *Delay       `json:"delay,omitempty"`
}

// NewTPCCResult returns a result without reports.
func NewTPCCResult(o tpcc.Options) *TPCCResult {
	return &TPCCResult{
		Disclaimer: tpcc.Disclaimer, System: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.NumCPU(),
		Warehouses: o.Warehouses, Scale: o.Scale, Seconds: o.Duration.Seconds(),
	}
}

// Run measures three nodes of Locus, and then three of etcd, so that each store has the machine to itself.
func (o TPCC) Run(ctx context.Context) (r *TPCCResult, err error) {
	g, err := children.NewGroup(o.Parent, "locus-tpcc-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	if o.Etcd && o.Helper == "" {
		o.Logf("building the helper for etcd")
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
	if r.Locus, err = o.onLocus(ctx, g); err == nil && o.Etcd {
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
	o.Rows, o.PIDs = rows, append(servers.pids, os.Getpid()) // this process has the proxies, which count for Locus too
	options, err := json.Marshal(o.Options)
	if err != nil {
		return nil, err
	}
	args := []string{"tpcc", "--addr=" + strings.Join(servers.Addrs, ","), "--options=" + string(options)}
	out, err := g.Run(ctx, children.Spec{Name: "etcd tpcc", Path: o.Helper, Args: args}, io.Discard)
	if err = errors.Join(err, servers.running()); err != nil {
		return nil, err
	}
	report := new(tpcc.Report)
	if err := json.Unmarshal(out, report); err != nil {
		return nil, fmt.Errorf("the report of etcd: %w", err)
	}
	report.Version = servers.Version
	return report, nil
}
