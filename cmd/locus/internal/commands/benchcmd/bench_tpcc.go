package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	loadgen "github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/sidebyside"
	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/bench/tpcc/locustpcc"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

func benchTPCC(env *cli.Env) *cobra.Command {
	return tpccCommand(env, &sidebyside.TPCC{Options: tpcc.Defaults()}, &cobra.Command{
		Short: "Measure transactions on busy keys, with a workload derived from TPC-C",
		Long: `Measure transactions on busy keys. The command starts three nodes on loopback with their data in a temporary directory,
loads a keyspace for each table of TPC-C, and runs its five transactions for each of --rows. Then it checks the
consistency conditions, and fails if one is violated. All forms run the same source code:

  plain           client transactions that only get, scan, put and delete whole rows
  split           like plain, but the totals that each payment changes have their own keys, as in all forms below
  hinted          client transactions with GetForUpdate, Add and View
  native          procedures that are compiled into the nodes
  guest           procedures in Go that are compiled to WebAssembly
  grouped         like native, but in one keyspace, where each warehouse is a group in a range of its own
  grouped-guest   like guest, on the data of grouped

With an explicit --addr, it uses that cluster instead, and leaves the keyspaces and functions tpcc-* there for the next
run. The forms native and grouped then need nodes that were started with --bench-functions.

` + tpcc.Disclaimer,
		Example: "  locus bench tpcc\n  locus bench tpcc --scale 0.1 --duration 3s --rows plain/1,plain/32,native/32",
	})
}

func benchPeersTPCC(env *cli.Env) *cobra.Command {
	o := &sidebyside.TPCC{Options: tpcc.Defaults(), Etcd: true, Rounds: 3}
	o.Warehouses, o.Scale = 16, 0.1 // with few warehouses, their busiest rows limit the peers on any hardware
	c := tpccCommand(env, o, &cobra.Command{
		Short: "Compare Locus with PostgreSQL and etcd, with a workload derived from TPC-C",
		Long: `Run "locus bench tpcc" on three temporary nodes each of Locus, of PostgreSQL, if it is installed, and of etcd. PostgreSQL
runs each transaction as one call of a stored function, in rows named native. etcd runs the forms plain and split as
optimistic transactions, and each row of Locus is compared with the faster of those two.

Short probes find each peer's best number of connections. All rows then take turns for --rounds rounds. The report has the
median round of each row, and calls a difference within the noise a tie.

` + tpcc.Disclaimer,
		Example: "  locus bench peers tpcc\n  locus bench peers tpcc --etcd=false --scale 1 --rows native/32,grouped/32\n" +
			"  locus bench peers tpcc --rounds 1 --duration 3s --output json",
	})
	c.Flags().StringVar(&o.Helper, "peers-bin", "", "path of the helper binary; default: built from the Locus checkout in the working directory")
	c.Flags().BoolVar(&o.Etcd, "etcd", o.Etcd, "also measure etcd")
	c.Flags().IntVar(&o.Rounds, "rounds", o.Rounds, "number of measurements per row")
	connectionsFlag(c, &o.Connections)
	findPostgres := postgresFlag(env, c)
	c.PreRunE = func(*cobra.Command, []string) (err error) {
		o.Postgres, err = findPostgres()
		return err
	}
	rttFlag(c, &o.RTT)
	return c
}

// tpccCommand completes a command that has only its help.
func tpccCommand(env *cli.Env, o *sidebyside.TPCC, c *cobra.Command) *cobra.Command {
	c.Use, c.Args = "tpcc", cli.ExactArgs(0)
	withPeers := o.Etcd // before the flags can change it
	goFlags(c, o.Flags)
	c.Flags().StringVar(&o.Parent, "dir", "", "parent of the temporary directory; its disk is measured (default: the system's)")
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if err := o.Validate(); err != nil {
			return err
		}
		if o.Locus, err = childBinary(&o.Helper, &o.Parent); err != nil {
			return err
		}
		return withProgress(cmd.Context(), env, func(ctx context.Context, report func(string)) (err error) {
			o.Log = report
			r := sidebyside.NewTPCCResult(o.Options)
			if cmd.Flags().Changed("addr") && !withPeers {
				err = env.WithClient(ctx, func(ctx context.Context, db *client.DB) (err error) {
					r.Locus, err = locustpcc.Run(ctx, db, o.Options)
					return err
				})
			} else {
				r, err = o.Run(ctx)
			}
			if err != nil {
				return oneLine(err)
			}
			if env.JSON() {
				return errors.Join(output.JSON(env.Out, r), tpccViolations(r))
			}
			return errors.Join(printTPCC(env.Out, r), tpccViolations(r))
		})
	}
	return c
}

// tpccStore is a report with the name of its store.
type tpccStore struct {
	name string
	*tpcc.Report
}

func tpccStores(r *sidebyside.TPCCResult) []tpccStore {
	stores := []tpccStore{{targetLocus, r.Locus}, {targetEtcd, r.Etcd}}
	if r.Postgres != nil {
		stores = append(stores, tpccStore{"postgres", r.Postgres.Report})
	}
	return slices.DeleteFunc(stores, func(s tpccStore) bool { return s.Report == nil })
}

func tpccViolations(r *sidebyside.TPCCResult) (err error) {
	for _, s := range tpccStores(r) {
		for _, v := range s.Violations {
			err = errors.Join(err, fmt.Errorf("%s violates consistency condition %d in %s, for example: %s",
				s.name, v.Condition, output.Quantity(v.Count, "place"), v.Example))
		}
	}
	return oneLine(err)
}

func printTPCC(w io.Writer, r *sidebyside.TPCCResult) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n%s, %d CPUs; %s at scale %v; %s of %s for each row\n%s\n", r.Disclaimer, r.System, r.CPUs,
		output.Quantity(int(r.Warehouses), "warehouse"), r.Scale, output.Quantity(r.Rounds, "round"), seconds(r.Seconds), loadgen.TieRule)
	if r.InMemory {
		b.WriteString("NB: the data was in memory, where fsync costs nothing; set --dir to a directory on a disk\n")
	}
	if p := r.Postgres; p != nil {
		fmt.Fprintf(&b, "postgres runs stored functions at %s, and has prepared statements, and %s\n", p.Isolation, strings.Join(p.Settings, ", "))
	}
	if r.Delay != nil {
		fmt.Fprintln(&b, r.Delay)
	}
	for _, t := range []*output.Table{tpccKindTable(r), tpccRowTable(r)} {
		b.WriteByte('\n')
		b.WriteString(t.Text(""))
	}
	b.WriteByte('\n')
	for _, s := range tpccStores(r) {
		for _, row := range s.Results {
			for _, line := range failedLines(fmt.Sprintf(" of %s, %s", s.name, row.Row), row.Errors) {
				b.WriteString(line + "\n")
			}
		}
		if len(s.Violations) == 0 {
			fmt.Fprintf(&b, "%s %s: all consistency conditions hold\n", s.name, s.Version)
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func tpccKindTable(r *sidebyside.TPCCResult) *output.Table {
	t := output.NewTable("", "", ">commits/s", ">failed", ">p50", ">p99", ">max")
	for _, s := range tpccStores(r) {
		for _, row := range s.Results {
			name := s.name + " " + row.Row.String()
			for _, k := range row.Kinds {
				t.Row(name, string(k.Kind), fmt.Sprintf("%.1f", k.Rate), output.Count(k.Failed), microsOrDash(k.P50), microsOrDash(k.P99), microsOrDash(k.Max))
				name = ""
			}
		}
	}
	return t
}

// tpccBase is a column of ratios: to the fastest of some forms of a store, with as many terminals.
type tpccBase struct {
	name   string
	report *tpcc.Report
	forms  []tpcc.Form
}

func tpccBases(r *sidebyside.TPCCResult) (bases []tpccBase) {
	if slices.ContainsFunc(r.Locus.Results, func(row tpcc.Result) bool { return row.Form.InGroups() }) {
		bases = append(bases, tpccBase{"locus native", r.Locus, []tpcc.Form{tpcc.Native}})
	}
	if r.Etcd != nil {
		bases = append(bases, tpccBase{targetEtcd, r.Etcd, []tpcc.Form{tpcc.Plain, tpcc.Split}})
	}
	if r.Postgres != nil {
		bases = append(bases, tpccBase{"postgres", r.Postgres.Report, []tpcc.Form{tpcc.Native}})
	}
	return bases
}

// tpccRowTable compares each row with the same form on one terminal, and with the form plain and tpccBases on as many.
func tpccRowTable(r *sidebyside.TPCCResult) *output.Table {
	head := []string{
		"", ">commits/s", ">(min–max)", ">connections", ">retries/commit", ">failed", ">p50", ">p99", ">CPU/commit", ">× 1 terminal", ">× plain",
	}
	bases := tpccBases(r)
	for _, base := range bases {
		head = append(head, ">× "+base.name)
	}
	t := output.NewTable(head...)
	for _, s := range tpccStores(r) {
		for _, row := range s.Results {
			all, connections := row.All, "-"
			if row.Connections > 0 {
				connections = fmt.Sprint(row.Connections)
			}
			cells := []string{
				s.name + " " + row.Row.String(), figure(loadgen.Median(row.Rates), ""), spread(row.Rates), connections,
				fmt.Sprintf("%.2f", row.Retries), output.Count(all.Failed), microsOrDash(all.P50), microsOrDash(all.P99), microsOrDash(row.CPU),
				s.against(row, s.Report, 1, row.Form), s.against(row, s.Report, row.Terminals, tpcc.Plain),
			}
			for _, base := range bases {
				cells = append(cells, s.against(row, base.report, row.Terminals, base.forms...))
			}
			t.Row(cells...)
		}
	}
	return t
}

// against compares one of the store's rows with the fastest of some forms in a report, unless that is the row itself.
func (s tpccStore) against(row tpcc.Result, report *tpcc.Report, terminals int, forms ...tpcc.Form) string {
	rows := lists.Map(forms, func(f tpcc.Form) tpcc.Row { return tpcc.Row{Form: f, Terminals: terminals} })
	fastest := slices.MaxFunc(rows, func(a, b tpcc.Row) int { return cmp.Compare(report.Rate(a), report.Rate(b)) })
	if report == s.Report && fastest == row.Row {
		return "-"
	}
	return loadgen.Verdict(row.Rates, report.Rates(fastest))
}

func microsOrDash(m loadgen.Micros) string {
	if m == 0 {
		return "-"
	}
	return output.Duration(m.Duration())
}
