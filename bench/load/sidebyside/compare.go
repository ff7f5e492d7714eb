package sidebyside

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/internal/child"
	"github.com/locuskv/locus/internal/retry"
)

// Run makes a comparison. It returns an error if there is no result: ctx ended, a node did not start or ended early, or
// a load generator failed. Errors of operations are in the result.
func Run(ctx context.Context, o Options) (c *Comparison, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	g, err := children.NewGroup(o.Parent, "locus-peers-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.Close()) }() // also after a panic
	m := &measurement{o: o, group: g}
	defer func() {
		if m.cluster != nil {
			err = errors.Join(err, m.cluster.Remove())
		}
	}()
	return m.run(ctx)
}

// measurement is the state of one comparison.
type measurement struct {
	o           Options
	group       *children.Group
	cluster     *cluster.Connected
	servers     *Etcd
	locus, etcd *store
	contestants []*contestant
	turns       map[turn][]*turnResult
	result      Comparison
}

// turn identifies what is measured once in each round.
type turn struct {
	row        Row
	contestant *contestant
}

// turnResult is the measurement of one turn.
type turnResult struct {
	report     *load.Report
	bystanders float64 // CPUs that the idle store used
	servers    float64 // CPUs that the measured store used
}

func (m *measurement) log(format string, args ...any) {
	if m.o.Log != nil {
		m.o.Log(fmt.Sprintf(format, args...))
	}
}

func (m *measurement) run(ctx context.Context) (*Comparison, error) {
	begun := time.Now()
	for _, step := range []func(context.Context) error{m.start, m.phases, m.finish} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	m.result.Took = time.Since(begun).Seconds()
	return &m.result, nil
}

func (m *measurement) start(ctx context.Context) (err error) {
	m.result = Comparison{
		Rounds: m.o.Rounds, Duration: m.o.Duration.Seconds(), Warmup: m.o.Warmup.Seconds(), Keys: m.o.Keys, ValueSize: m.o.ValueSize,
		System: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.NumCPU(), InMemory: children.InMemory(m.group.Dir()),
		Begun: time.Now().UTC().Truncate(time.Second),
	}
	helper := m.o.Helper
	if helper == "" {
		m.log("building the helper for etcd")
		if helper, err = BuildHelper(ctx, m.group, io.Discard); err != nil {
			return err
		}
	}
	m.log("starting three nodes of each, data in %s", m.group.Dir())
	o := cluster.Options{Binary: m.o.Locus, In: m.group.Dir(), Args: cluster.NoSplits()}
	if m.cluster, err = cluster.Launch(ctx, o, nodes, startWithin); err != nil {
		return err
	}
	if m.servers, err = StartEtcd(ctx, m.group, helper); err != nil {
		return err
	}
	m.locus, m.etcd = &store{"locus", m.cluster.PIDs(), m.cluster.Addrs()}, &store{"etcd", m.servers.pids, m.servers.Addrs}
	for _, n := range m.o.Ranges {
		m.contestants = append(m.contestants, &contestant{m.locus, m.o.Locus, n})
	}
	m.contestants = append(m.contestants, &contestant{m.etcd, helper, 0})
	m.result.Locus.Version, m.result.Etcd.Version = m.cluster.Version, m.servers.Version
	return m.idle(ctx)
}

// idleTime is how long the resource usage of the idle nodes is measured.
const idleTime = 3 * time.Second

// idle measures the resource usage of the nodes before there is any data.
func (m *measurement) idle(ctx context.Context) error {
	m.awaitQuiet(ctx)
	before1, ok1 := m.locus.usage()
	before2, ok2 := m.etcd.usage()
	if err := retry.Sleep(ctx, idleTime); err != nil {
		return err
	}
	after1, ok3 := m.locus.usage()
	after2, ok4 := m.etcd.usage()
	if ok1 && ok2 && ok3 && ok4 {
		m.result.Locus.IdleCPUs = cpus(before1, after1, idleTime)
		m.result.Etcd.IdleCPUs = cpus(before2, after2, idleTime)
		m.result.Locus.Idle, m.result.Etcd.Idle = after1.Anon, after2.Anon
	}
	return nil
}

// phases loads the data for each size of values, and measures the rows that use it. etcd has a single key space, so
// each phase overwrites keys of the previous one, in both stores.
func (m *measurement) phases(ctx context.Context) error {
	m.turns = make(map[turn][]*turnResult)
	for i, rows := range m.o.phases() {
		if err := m.fill(ctx, m.o.load(rows[0])); err != nil {
			return err
		}
		if i == 0 {
			m.loaded(ctx)
		}
		if err := m.rounds(ctx, rows); err != nil {
			return err
		}
	}
	return nil
}

// fill loads the same keys into every contestant.
func (m *measurement) fill(ctx context.Context, o load.Options) error {
	for _, c := range m.contestants {
		m.log("loading %d keys into %s, with values of %d bytes", o.Keys, c.name(), o.ValueSize)
		out, err := m.group.Run(ctx, c.command("load", o.DataArgs()), io.Discard)
		if err != nil {
			return err
		}
		var l load.Loaded
		if err := json.Unmarshal(out, &l); err != nil {
			return fmt.Errorf("the report of %s: %w", c.name(), err)
		}
		m.log("  %.0f keys/s", l.Rate)
		m.result.Loads = append(m.result.Loads, Load{
			Store: c.store.name, Ranges: c.ranges, Seconds: l.Seconds, Rate: l.Rate, Keys: o.Keys, ValueSize: o.ValueSize,
		})
	}
	return nil
}

// loaded measures the memory after the first load.
func (m *measurement) loaded(ctx context.Context) {
	m.awaitQuiet(ctx)
	locus, _ := m.locus.usage()
	etcd, _ := m.etcd.usage()
	m.result.Locus.Loaded, m.result.Etcd.Loaded, m.result.Etcd.LoadedMapped = locus.Anon, etcd.Anon, etcd.Mapped
}

// rounds measures the rows of a phase. Each round begins with another contestant.
func (m *measurement) rounds(ctx context.Context, rows []Row) error {
	for round := range m.o.Rounds {
		for _, row := range rows {
			m.log("round %d of %d: %s", round+1, m.o.Rounds, row.Name())
			for i := range m.contestants {
				c := m.contestants[(i+round)%len(m.contestants)]
				p, err := m.turn(ctx, row, c)
				if err != nil {
					return err
				}
				m.log("  %-20s %s", c.name(), p.line())
				t := turn{row, c}
				m.turns[t] = append(m.turns[t], p)
			}
		}
	}
	return nil
}

// turn measures one contestant once.
func (m *measurement) turn(ctx context.Context, row Row, c *contestant) (*turnResult, error) {
	m.awaitQuiet(ctx)
	other := m.etcd
	if c.store == m.etcd {
		other = m.locus
	}
	o := m.o.load(row)
	before, ok1 := c.store.usage()
	idle1, ok2 := other.usage()
	begun := time.Now()
	out, err := m.group.Run(ctx, c.command("run", o.Args()), io.Discard)
	took := time.Since(begun)
	if err = errors.Join(err, m.cluster.Err(), m.servers.running()); err != nil {
		return nil, err
	}
	after, ok3 := c.store.usage()
	idle2, ok4 := other.usage()
	p := new(turnResult)
	if ok1 && ok2 && ok3 && ok4 {
		p.servers, p.bystanders = cpus(before, after, took), cpus(idle1, idle2, took)
	}
	if err := json.Unmarshal(out, &p.report); err != nil {
		return nil, fmt.Errorf("the report of %s: %w", c.name(), err)
	}
	return p, nil
}

func (p *turnResult) line() string {
	a := p.report.All
	text := fmt.Sprintf("%8.0f ops/s  p50 %8.2f ms  p99 %8.2f ms", a.Rate, float64(a.P50)/1000, float64(a.P99)/1000)
	if a.Failed > 0 {
		text += fmt.Sprintf("  %d errors", a.Failed)
	}
	return text
}

// A turn begins when both stores use less than quiet of a CPU over settleLook, or after settleWithin. An idle store
// uses less than a tenth, and a compaction uses more than half.
const (
	quiet        = 0.3
	settleLook   = 250 * time.Millisecond
	settleWithin = 5 * time.Second
)

// awaitQuiet waits until background work, such as compaction, has ended, within a limit.
func (m *measurement) awaitQuiet(ctx context.Context) {
	for begun := time.Now(); time.Since(begun) < settleWithin; {
		before1, ok1 := m.locus.usage()
		before2, ok2 := m.etcd.usage()
		if !ok1 || !ok2 || retry.Sleep(ctx, settleLook) != nil {
			return
		}
		after1, _ := m.locus.usage()
		after2, _ := m.etcd.usage()
		if cpus(before1, after1, settleLook) < quiet && cpus(before2, after2, settleLook) < quiet {
			return
		}
	}
}

func cpus(before, after child.Usage, took time.Duration) float64 {
	return (after.CPU - before.CPU).Seconds() / took.Seconds()
}

// finish measures the memory after all rounds, and computes the rows.
func (m *measurement) finish(ctx context.Context) error {
	m.awaitQuiet(ctx)
	locus, _ := m.locus.usage()
	etcd, _ := m.etcd.usage()
	m.result.Locus.End, m.result.Etcd.End = locus.Anon, etcd.Anon
	for _, c := range m.contestants {
		if c.ranges == 0 {
			continue
		}
		leases, err := locusload.Leases(ctx, m.cluster.DB, c.keyspace())
		if err != nil {
			return err
		}
		m.result.Leases = append(m.result.Leases, Leases{Ranges: c.ranges, ByStore: []int{leases[1], leases[2], leases[3]}})
	}
	m.result.Rows = m.rows()
	m.result.Summary = summarize(m.result.Rows)
	return nil
}
