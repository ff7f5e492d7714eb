package sidebyside

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/internal/contest"
	"github.com/locuskv/locus/bench/internal/postgres"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/retry"
)

// Run makes a comparison. It returns an error if there is no result: ctx ended, a node did not start or ended early,
// a load generator failed, or the number of ranges changed. Errors of operations are in the result.
func Run(ctx context.Context, o Options) (c *Comparison, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	g, err := children.NewGroup(o.Parent, "locus-peers-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.Close()) }() // also after a panic
	m := &measurement{o: o, group: g, links: cluster.NewLinks(o.RTT)}
	defer m.links.Close()
	defer func() {
		if m.primary != nil {
			m.primary.Stop()
		}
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
	links       *cluster.Links    // of the peers; the cluster has its own
	primary     *postgres.Servers // nil if PostgreSQL is left out
	stores      []*store
	contestants []*contestant // Locus with each number of ranges, and the peers that are not left out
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
	report      *load.Report
	connections int     // 0: Locus, whose client manages its own
	bystanders  float64 // CPUs that the idle stores used
	servers     float64 // CPUs that the measured store used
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
		m.log("building the helper for the peers")
		if helper, err = BuildHelper(ctx, m.group, io.Discard); err != nil {
			return err
		}
	}
	if m.result.Delay, err = measureDelay(m.links, m.o.RTT); err != nil {
		return err
	}
	m.log("starting three nodes of each, data in %s", m.group.Dir())
	o := cluster.Options{Binary: m.o.Locus, In: m.group.Dir(), Args: cluster.NoSplits(), RTT: m.o.RTT}
	if m.cluster, err = cluster.Launch(ctx, o, nodes, startWithin); err != nil {
		return err
	}
	m.enter(newStore("locus", m.cluster.Addrs(), m.cluster.PIDs(), m.cluster.Err, &m.result.Locus), m.o.Locus, m.o.Ranges...)
	m.result.Locus.Version = m.cluster.Version
	if !m.o.WithoutEtcd {
		etcd, err := startEtcd(ctx, m.group, helper, m.links)
		if err != nil {
			return err
		}
		m.enter(newStore("etcd", etcd.Addrs, etcd.pids, etcd.running, &m.result.Etcd), helper, 0)
		m.result.Etcd.Version = etcd.Version
	}
	if m.o.Postgres != "" {
		if err := m.startPostgres(ctx, helper); err != nil {
			return err
		}
	}
	return m.idle(ctx)
}

func (m *measurement) startPostgres(ctx context.Context, helper string) (err error) {
	if m.primary, err = postgres.Start(ctx, m.group, m.o.Postgres, m.links.Front); err != nil {
		return err
	}
	p := &Postgres{Store: Store{Version: m.primary.Version}, Settings: postgres.Settings, Connections: m.o.Connections}
	m.result.Postgres = p
	// Memory is not reported: most of it is shared between the processes of a server.
	usage := func() (child.Usage, bool) {
		cpu := child.FamilyCPU(m.primary.PIDs...)
		return child.Usage{CPU: cpu}, cpu > 0
	}
	flags := []string{"--postgres=" + m.primary.URL, "--conns=16"} // for loading; a turn gives its own number
	m.enter(&store{"postgres", flags, usage, m.primary.Running, &p.Store}, helper, 0)
	return nil
}

// enter adds a store, and a contestant for each number of ranges.
func (m *measurement) enter(s *store, binary string, ranges ...int) {
	m.stores = append(m.stores, s)
	for _, n := range ranges {
		m.contestants = append(m.contestants, &contestant{s, binary, n})
	}
}

// watchCPUs returns a function that returns how many CPUs each store has used since this call; none if the system does not
// report it.
func (m *measurement) watchCPUs() func() map[*store]float64 {
	before := make(map[*store]time.Duration)
	for _, s := range m.stores {
		if u, ok := s.usage(); ok {
			before[s] = u.CPU
		}
	}
	begun := time.Now()
	return func() map[*store]float64 {
		took, used := time.Since(begun), make(map[*store]float64)
		for s, cpu := range before {
			if u, ok := s.usage(); ok {
				used[s] = (u.CPU - cpu).Seconds() / took.Seconds()
			}
		}
		return used
	}
}

// idleTime is how long the resource usage of the idle nodes is measured.
const idleTime = 3 * time.Second

// idle measures the resource usage of the nodes before there is any data.
func (m *measurement) idle(ctx context.Context) error {
	m.awaitQuiet(ctx)
	used := m.watchCPUs()
	if err := retry.Sleep(ctx, idleTime); err != nil {
		return err
	}
	for s, cpus := range used() {
		u, _ := s.usage()
		s.result.IdleCPUs, s.result.Idle = cpus, u.Anon
	}
	return nil
}

// phases loads the data for each size of values, and measures the rows that use it. etcd has a single key space, so
// each phase overwrites keys of the previous one, in all stores.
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
	for _, s := range m.stores {
		u, _ := s.usage()
		s.result.Loaded = u.Anon
		if s.name == "etcd" {
			s.result.LoadedMapped = u.Mapped
		}
	}
}

// rounds measures the rows of a phase.
func (m *measurement) rounds(ctx context.Context, rows []Row) error {
	entries := make([][]*contest.Entry, len(rows))
	for i, row := range rows {
		for _, c := range m.contestants {
			entries[i] = append(entries[i], m.entry(row, c))
		}
	}
	return contest.Plan{Rounds: m.o.Rounds, Duration: m.o.Duration, Warmup: m.o.Warmup, Logf: m.log}.Run(ctx, entries...)
}

// entry returns a contestant's entry in a row, which adds its rounds to m.turns.
func (m *measurement) entry(row Row, c *contestant) *contest.Entry {
	e := &contest.Entry{Name: row.Name() + ", " + c.name()}
	switch c.store.name {
	case "etcd":
		e.Candidates = contest.Multiplexed(row.Clients)
	case "postgres":
		e.Candidates = postgresPools(row.Clients, m.o.Connections)
	}
	e.Measure = func(ctx context.Context, t contest.Turn) (float64, error) {
		p, err := m.turn(ctx, row, c, t)
		if err != nil {
			return 0, err
		}
		if !t.Probe {
			m.turns[turn{row, c}] = append(m.turns[turn{row, c}], p)
		}
		return p.report.All.Rate, nil
	}
	return e
}

// turn measures one contestant once.
func (m *measurement) turn(ctx context.Context, row Row, c *contestant, t contest.Turn) (*turnResult, error) {
	m.awaitQuiet(ctx)
	o := m.o.load(row)
	o.Duration, o.Warmup = t.Duration, t.Warmup
	args := o.Args()
	if t.Connections > 0 {
		args = append(args, fmt.Sprint("--conns=", t.Connections))
	}
	watched := m.watchCPUs()
	out, err := m.group.Run(ctx, c.command("run", args), io.Discard)
	used := watched()
	p := &turnResult{connections: t.Connections, servers: used[c.store]}
	for _, s := range m.stores {
		err = errors.Join(err, s.running())
		if s != c.store {
			p.bystanders += used[s]
		}
	}
	if err != nil {
		return nil, err
	}
	if err = json.Unmarshal(out, &p.report); err == nil {
		err = checkDelayed(p.report, m.o.RTT)
	}
	if err != nil {
		return nil, fmt.Errorf("the report of %s: %w", c.name(), err)
	}
	return p, nil
}

// A turn begins when each store uses less than quiet of a CPU over settleLook, or after settleWithin. An idle store
// uses less than a tenth, and a compaction uses more than half.
const (
	quiet        = 0.3
	settleLook   = 250 * time.Millisecond
	settleWithin = 5 * time.Second
)

// awaitQuiet waits until background work, such as compaction, has ended, within a limit.
func (m *measurement) awaitQuiet(ctx context.Context) {
	for begun := time.Now(); time.Since(begun) < settleWithin; {
		used := m.watchCPUs()
		if retry.Sleep(ctx, settleLook) != nil || slices.Max(slices.AppendSeq([]float64{0}, maps.Values(used()))) < quiet {
			return
		}
	}
}

// finish measures the memory after all rounds, and computes the rows.
func (m *measurement) finish(ctx context.Context) error {
	m.awaitQuiet(ctx)
	for _, s := range m.stores {
		u, _ := s.usage()
		s.result.End = u.Anon
	}
	for _, c := range m.contestants {
		if c.ranges == 0 {
			continue
		}
		leases, err := locusload.Leases(ctx, m.cluster.DB, c.keyspace())
		if err != nil {
			return err
		}
		if err := c.checkRanges(leases); err != nil {
			return err
		}
		m.result.Leases = append(m.result.Leases, Leases{Ranges: c.ranges, ByStore: []int{leases[1], leases[2], leases[3]}})
	}
	m.result.Rows = m.rows()
	m.result.Summary = summarize(m.result.Rows, Result.OfEtcd)
	if p := m.result.Postgres; p != nil {
		p.Summary = summarize(m.result.Rows, Result.OfPostgres)
	}
	return nil
}
