package benchcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/cluster"
	loadgen "github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/bench/load/sidebyside"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

func benchPeers(env *cli.Env) *cobra.Command {
	var (
		clients int
		rows    string
		etcd    bool
		o       = sidebyside.Options{
			Rounds: 5, Duration: 6 * time.Second, Warmup: 2 * time.Second, Keys: 1_000_000, ValueSize: 128, Ranges: []int{1, 12, 64},
		}
	)
	c := &cobra.Command{
		Use: "peers", Short: "Compare Locus with etcd and PostgreSQL on this machine",
		Long: `Compare Locus with etcd and PostgreSQL on this machine. The command starts three nodes of each on loopback with their data
in one temporary directory, and loads the same keys into all. Then it measures them in turns, each row --rounds times, so
that changes of the machine's speed affect all. With the defaults this takes about 50 minutes.

The standard rows choose keys uniformly and use values of --value-size. Puts and gets are also measured with values of
1,000 bytes and a zipfian choice of keys. Rows with larger values use proportionally fewer keys. The summary gives each
workload's ratios to each peer over all of these rows and all --ranges.

Short probes first find each peer's best number of connections for each row. Each number is the median of the rounds;
rates also have the lowest and the highest, and a difference within the noise is called a tie. The stores that are not
measured keep running, idle. Each measurement begins when all nodes are quiet. See docs/internals/benchmarks.md.

PostgreSQL runs as a primary with two standbys, one of which must confirm each commit. It is left out if it is not
installed. A helper with etcd's server and PostgreSQL's driver is built from the source of Locus, if the working
directory is in a checkout, or is given with --peers-bin. At the end, all processes and files are removed.`,
		Example: "  locus bench peers\n  locus bench peers --rounds 1 --duration 3s --warmup 1s --keys 20000\n" +
			"  locus bench peers --ranges 64 --rows put/256/1000/zipfian,ycsb-a/64 --output json",
		Args: cli.ExactArgs(0),
	}
	c.AddCommand(benchPeersLock(env), benchPeersTPCC(env), benchPeersTables(env))
	f := c.Flags()
	f.IntVar(&o.Rounds, "rounds", o.Rounds, "number of measurements per row")
	f.DurationVar(&o.Duration, "duration", o.Duration, "duration of each measurement")
	f.DurationVar(&o.Warmup, "warmup", o.Warmup, "warm-up time before each measurement")
	f.IntVar(&o.Keys, "keys", o.Keys, "how many keys are loaded and chosen from")
	f.IntVar(&o.ValueSize, "value-size", o.ValueSize, "length of a value in bytes")
	f.IntVar(&clients, "clients", 256, "number of clients in the high-concurrency rows; the mix workload uses a quarter")
	f.IntSliceVar(&o.Ranges, "ranges", o.Ranges, "range counts for the Locus keyspace; each is measured separately")
	f.StringVar(&rows, "rows", "", "rows to measure instead of the defaults: WORKLOAD/CLIENTS[/VALUE_SIZE[/CHOICE]],...")
	f.StringVar(&o.Parent, "dir", "", "parent of the temporary directory; its disk is measured (default: the system's)")
	f.StringVar(&o.Helper, "peers-bin", "", "path of the etcd helper binary; default: built from the Locus checkout in the working directory")
	f.BoolVar(&etcd, "etcd", true, "also measure etcd")
	connectionsFlag(c, &o.Connections)
	findPostgres := postgresFlag(env, c)
	rttFlag(c, &o.RTT)
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if o.Postgres, err = findPostgres(); err != nil {
			return err
		}
		o.Rows, o.WithoutEtcd = sidebyside.DefaultRows(clients), !etcd
		if rows != "" {
			if o.Rows, err = sidebyside.ParseRows(rows); err != nil {
				return err
			}
		}
		if err := o.Validate(); err != nil {
			return err
		}
		return comparePeers(cmd.Context(), env, o)
	}
	return c
}

func benchPeersTables(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "tables", Short: "Compare tables and TypeScript functions with PostgreSQL, from Node.js and Go",
		Long: `Measure rows named WORKLOAD/CLIENTS/VIA, with 64 clients and with one. The workloads are:

  sale, mine      the procedure reserve and the view mine of the README's app
  sale+worker     sale, while a worker takes the mails
  tenants         sale, with a partition for each of 12 tenants
  reserve         sale, with a table and a queue outside an app
  key, get        a plain key, and a record by its key
  list, applist   ten records by an index, outside an app and in one
  page            a view of 20 records with their authors

From Go, Locus is called via http and go, and compared with postgres. From one Node.js process, it is called via
typescript, and compared with the faster of pg and postgres.js, for the workloads sale, mine, tenants and get.

Short probes find the best number of connections for PostgreSQL and http. The rows of a workload then take turns, and a
difference within the noise is called a tie. The command needs npm, and takes about 25 minutes.`,
		Example: "  locus bench peers tables --rows '^(sale|mine)/64' --rtt 20ms", Args: cli.ExactArgs(0),
	}
	var rtt time.Duration
	rttFlag(c, &rtt)
	rounds := c.Flags().Int("rounds", 3, "number of measurements per row")
	findPostgres := postgresFlag(env, c)
	duration := c.Flags().Duration("duration", 3*time.Second, "duration of each measurement")
	rows := c.Flags().String("rows", "", "measure only the rows whose names match this regular expression")
	typescript := c.Flags().String("typescript", "client/typescript", "directory of the TypeScript client's source")
	helper := c.Flags().String("peers-bin", "", "path of the helper binary; default: built from the Locus checkout in the working directory")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if _, err := regexp.Compile(*rows); err != nil || *duration <= 0 || *rounds < 1 || env.JSON() {
			return cli.Usage(errors.New("--rows must be a regular expression, --duration and --rounds positive, and --output text"))
		}
		if err := cluster.ValidateRTT(rtt); err != nil {
			return err
		}
		if _, err := os.Stat(*typescript); err != nil {
			_, _ = fmt.Fprintln(env.Err, "Node.js is left out, because its client was not found; give --typescript")
			*typescript = ""
		}
		postgres, missing := findPostgres()
		locus, err := childBinary(helper, typescript)
		if err = errors.Join(missing, err); err != nil {
			return err
		}
		args := []string{
			"tables", "--locus", locus, "--postgres", postgres, "--typescript", *typescript, "--rows", *rows,
			"--duration", duration.String(), "--rounds", fmt.Sprint(*rounds), "--rtt", rtt.String(),
		}
		_, err = runHelper(cmd.Context(), children.Spec{Name: "tables", Path: *helper, Args: args}, env.Out)
		return err
	}
	return c
}

func connectionsFlag(c *cobra.Command, n *int) {
	c.Flags().IntVar(n, "postgres-connections", 0, "size of the pool of connections that the clients of PostgreSQL share; 0: the best for each row")
}

func rttFlag(c *cobra.Command, rtt *time.Duration) {
	c.Flags().DurationVar(rtt, "rtt", 0, "delay to add to each round trip, between the nodes and from the clients; at most 200ms")
}

// postgresFlag defines --postgres. The returned function gives the directory with the programs, or "" to leave PostgreSQL out.
func postgresFlag(env *cli.Env, c *cobra.Command) func() (string, error) {
	dir := c.Flags().String("postgres", "", "directory with PostgreSQL's programs, or none (default: from PATH or /usr/lib/postgresql)")
	return func() (string, error) {
		switch *dir {
		case "none":
			return "", nil
		case "":
			if *dir = sidebyside.FindPostgres(); *dir == "" {
				_, err := fmt.Fprintln(env.Err, "PostgreSQL is left out, because it was not found; install it, or give --postgres")
				return "", err
			}
		}
		if _, err := os.Stat(filepath.Join(*dir, "postgres")); err != nil {
			return "", fmt.Errorf("--postgres must be the directory with PostgreSQL's programs: %w", err)
		}
		return filepath.Abs(*dir)
	}
}

func comparePeers(ctx context.Context, env *cli.Env, o sidebyside.Options) (err error) {
	if o.Locus, err = childBinary(&o.Helper, &o.Parent); err != nil {
		return err
	}
	run := func(ctx context.Context, report func(string)) (*sidebyside.Comparison, error) {
		o.Log = report
		o.Log(fmt.Sprintf("%d measurements of %s with %s of warm-up: about %s, plus loading and probes", o.Turns(), o.Duration, o.Warmup,
			(time.Duration(o.Turns()) * (o.Duration + o.Warmup + turnTime)).Round(time.Second)))
		return sidebyside.Run(ctx, o)
	}
	return measure(ctx, env, run, PrintComparison)
}

// turnTime is roughly what a turn takes besides its duration and warm-up: waiting until the nodes are quiet, and
// starting a process.
const turnTime = 700 * time.Millisecond

// peer is the part of a comparison that concerns one of the other stores.
type peer struct {
	name    string
	store   sidebyside.Store
	of      func(sidebyside.Result) (side sidebyside.Side, ratio float64)
	summary []sidebyside.Summary
}

func peersOf(c *sidebyside.Comparison) (peers []peer) {
	if c.Etcd.Version != "" {
		peers = append(peers, peer{"etcd", c.Etcd, sidebyside.Result.OfEtcd, c.Summary})
	}
	if p := c.Postgres; p != nil {
		peers = append(peers, peer{"postgres", p.Store, sidebyside.Result.OfPostgres, p.Summary})
	}
	return peers
}

func PrintComparison(env *cli.Env, c *sidebyside.Comparison) error {
	var b strings.Builder
	fmt.Fprintf(&b, "locus %s: %s\n", c.Locus.Version, c.Locus.Durability)
	var tables []*output.Table
	for _, p := range peersOf(c) {
		fmt.Fprintf(&b, "%s %s: %s\n", p.name, p.store.Version, p.store.Durability)
		tables = append(tables, rateTable(c, p), summaryTable(p))
	}
	if p := c.Postgres; p != nil {
		fmt.Fprintf(&b, "postgres has prepared statements, and %s\n", strings.Join(p.Settings, ", "))
	}
	if c.Delay != nil {
		fmt.Fprintln(&b, c.Delay)
	}
	if c.InMemory {
		fmt.Fprintln(&b, "NB: the data was in memory, where fsync costs nothing; set --dir to a directory on a disk")
	}
	fmt.Fprintf(&b, "%s, %d CPUs, for three nodes of each and the clients; began %s, took %s\n", c.System, c.CPUs,
		c.Begun.Format(time.RFC3339), seconds(c.Took))
	fmt.Fprintf(&b, "%s of %s in turns, each after %s of warm-up; %s keys, values of %s\n%s\n\n", output.Quantity(c.Rounds, "round"),
		seconds(c.Duration), seconds(c.Warmup), output.Count(c.Keys), output.Bytes(c.ValueSize), loadgen.TieRule)
	for _, t := range append(tables, loadTable(c), nodeTable(c)) {
		b.WriteString(t.Text(""))
		b.WriteByte('\n')
	}
	for _, line := range cacheLines(c) {
		b.WriteString(line + "\n")
	}
	for _, l := range c.Leases {
		fmt.Fprintf(&b, "leaseholders in the end, %s: %v on the three nodes\n", output.Quantity(l.Ranges, "range"), l.ByStore)
	}
	for _, line := range comparisonErrors(c) {
		b.WriteString(line + "\n")
	}
	return env.Printf("%s", b.String())
}

func rateTable(c *sidebyside.Comparison, p peer) *output.Table {
	t := output.NewTable("", ">ranges", ">locus ops/s", ">(min–max)", ">"+p.name+" ops/s", ">(min–max)", ">connections", ">ratio",
		">p50 locus", ">"+p.name, ">p99 locus", ">"+p.name)
	d := func(m loadgen.Micros) string { return output.Duration(m.Duration()) }
	for _, r := range c.Rows {
		other, _ := p.of(r)
		t.Row(r.Name, fmt.Sprint(r.Ranges), figure(r.Locus.Rate, ""), spread(r.Locus.Rates), figure(other.Rate, ""), spread(other.Rates),
			fmt.Sprint(other.Connections), loadgen.Verdict(r.Locus.Rates, other.Rates),
			d(r.Locus.P50), d(other.P50), d(r.Locus.P99), d(other.P99))
	}
	return t
}

// spread returns the lowest and the highest rate of the rounds.
func spread(rates []float64) string {
	return fmt.Sprintf("(%s–%s)", figure(slices.Min(rates), ""), figure(slices.Max(rates), ""))
}

func summaryTable(p peer) *output.Table {
	t := output.NewTable("ratio to "+p.name+" over all rows", ">rows", ">lowest", ">geometric mean", ">highest")
	for _, s := range p.summary {
		t.Row(s.Name, fmt.Sprint(s.Rows), figure(s.Min, "x"), figure(s.Mean, "x"), figure(s.Max, "x"))
	}
	return t
}

func loadTable(c *sidebyside.Comparison) *output.Table {
	t := output.NewTable("loading", ">ranges", ">keys", ">value size", ">keys/s", ">took")
	for _, l := range c.Loads {
		ranges := "-"
		if l.Ranges > 0 {
			ranges = fmt.Sprint(l.Ranges)
		}
		t.Row(l.Store, ranges, output.Count(l.Keys), output.Bytes(l.ValueSize), output.Count(int64(l.Rate)), seconds(l.Seconds))
	}
	return t
}

func nodeTable(c *sidebyside.Comparison) *output.Table {
	t := output.NewTable("three nodes together", ">RssAnon idle", ">loaded", ">in the end", ">CPUs idle")
	for _, x := range []struct {
		name  string
		store sidebyside.Store
	}{{"locus", c.Locus}, {"etcd", c.Etcd}} {
		if x.store.Idle == 0 {
			t.Row(x.name, "-", "-", "-", "-")
			continue
		}
		t.Row(x.name, output.Bytes(x.store.Idle), output.Bytes(x.store.Loaded), output.Bytes(x.store.End), fmt.Sprintf("%.2f", x.store.IdleCPUs))
	}
	return t
}

// cacheLines say which share of the reads was answered by Locus's row caches, for each row that reads.
func cacheLines(c *sidebyside.Comparison) []string {
	var out []string
	for _, r := range c.Rows {
		if rate := r.Locus.RowCache; rate != nil && r.Workload != "counter" {
			out = append(out, fmt.Sprintf("row caches of locus, %s, %s: %.1f%% of the reads", r.Name, output.Quantity(r.Ranges, "range"), 100**rate))
		}
	}
	return out
}

// comparisonErrors lists the errors of all turns, warm-up included, or says that there were none.
func comparisonErrors(c *sidebyside.Comparison) []string {
	var out []string
	seen := make(map[string]bool) // rows that differ only in the number of ranges share the peers' results
	for _, r := range c.Rows {
		name := fmt.Sprintf(" of locus, %s, %s", r.Name, output.Quantity(r.Ranges, "range"))
		out = append(out, failedLines(name, r.Locus.Failed)...)
		for _, p := range peersOf(c) {
			other, _ := p.of(r)
			if !seen[r.Name] {
				out = append(out, failedLines(" of "+p.name+", "+r.Name, other.Failed)...)
			}
		}
		seen[r.Name] = true
	}
	if len(out) == 0 {
		out = append(out, "errors: none")
	}
	return out
}
