package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/salesapp"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/base/lists"
)

// nodes is the number of nodes of the demo: the fewest that lose no data and stay available when one is killed.
const nodes = 3

// Options configures a demo.
type Options struct {
	// Binary is the locus executable that the nodes run.
	Binary string
	// Keep leaves the cluster running if the demo succeeds.
	Keep bool
	// File is the file of flights: CSV, gzipped or not. Empty: the bundled sample.
	File string
	// Rows bounds the number of flights that are loaded. 0: all.
	Rows int64
	// Parent is the directory in which the demo makes its own. Empty: the system's temporary directory.
	Parent string
	// CompiledDir is where nodes keep compiled functions. Empty: the demo's own directory.
	CompiledDir string
	// Out receives the results, Progress the progress of the steps.
	Out      io.Writer
	Progress *progress.Reporter
	// Command is how the user runs locus, for the commands that the demo suggests. Empty: "locus".
	Command string
}

// demo is one run.
type demo struct {
	o        Options
	out      io.Writer
	progress *progress.Reporter
	source   source
	cluster  *cluster.Cluster
	db       *client.DB

	registering sync.WaitGroup
	registered  registration // complete once registering is done

	spans    []span // spans of the ranges that the keyspace was created with
	expected int64  // number of rows in the sample that chose the split keys
	rows     int64  // number of loaded rows
	truth    []flights.Airport
	partials []flights.Accumulator // partial results of the ranges, from the last pull
	outErr   error                 // the first failure to print
}

// Run runs the demo. Unless Options.Keep is set and it succeeds, it leaves no process and no file behind.
func Run(ctx context.Context, o Options) (err error) {
	begun := time.Now()
	o.Command = cmp.Or(o.Command, "locus")
	c, err := cluster.Make(cluster.Options{Binary: o.Binary, In: o.Parent, Name: "demo", Detached: o.Keep})
	if err != nil {
		return err
	}
	c.SetArgs(
		"--compiled-dir", cmp.Or(o.CompiledDir, filepath.Join(c.Dir(), "compiled")), // each function is compiled once
		"--min-free-bytes", "268435456", "--small-files", // the demo is short, so it may use a disk that is too full for a server
	)
	d := &demo{
		o: o, out: o.Out, progress: o.Progress, cluster: c, source: source{path: o.File, rows: o.Rows},
	}
	stopSampling := watchMemory(c.PIDs)
	kept := false
	// Deferred, so that a panic cleans up too.
	defer func() {
		stopSampling()
		if d.db != nil {
			err = errors.Join(err, d.db.Close())
		}
		if !kept {
			err = errors.Join(err, c.Remove())
		}
	}()
	if err := d.runSections(ctx); err != nil {
		return err
	}
	if err := d.summary(begun, stopSampling()); err != nil {
		return err
	}
	kept = o.Keep
	return nil
}

// runSections runs the steps in order.
func (d *demo) runSections(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer d.registering.Wait()
	defer cancel()
	sections := []struct {
		title string
		steps []func(context.Context) error
	}{
		{"Three nodes on this machine", []func(context.Context) error{d.startNodes, d.connect}},
		{"Real data", []func(context.Context) error{d.makeKeyspace, d.load, d.prepareSale}},
		{"A function that runs where the data lies", []func(context.Context) error{d.awaitRegistered, d.compare}},
		{"Functions on no key and on one, and a transaction", []func(context.Context) error{d.callSquare, d.raiseCounter, d.bookSeat}},
		{"A node is killed while an app sells tickets", []func(context.Context) error{d.failure}},
	}
	for i, section := range sections {
		d.printf("\n%d. %s\n", i+1, section.title)
		for _, step := range section.steps {
			if err := step(ctx); err != nil {
				return err
			}
			if d.outErr != nil {
				return fmt.Errorf("printing: %w", d.outErr)
			}
		}
	}
	return nil
}

// startNodes starts the three processes.
func (d *demo) startNodes(ctx context.Context) error {
	step := d.progress.Step("starting nodes", 0, progress.Things)
	defer step.Done()
	begun := time.Now()
	t := output.NewTable("", ">pid", ">store", "clients", "http")
	for i := range nodes { // one after another, so that stores are numbered like nodes
		if err := d.cluster.Start(ctx, 1); err != nil {
			return err
		}
		b := d.cluster.Nodes()[i].Block()
		t.Row(nodeName(i), fmt.Sprint(b.PID), fmt.Sprint(b.Store), b.Address, b.HTTP)
	}
	step.Done()
	d.write(t)
	d.say("started in %s; data in %s", output.Duration(time.Since(begun)), d.cluster.Dir())
	d.say("watch them in a browser: http://%s/", d.cluster.Nodes()[0].Block().HTTP)
	return nil
}

func nodeName(i int) string { return fmt.Sprintf("node %d", i+1) }

// connect opens a client and waits until every range has a replica on all nodes.
func (d *demo) connect(ctx context.Context) error {
	begun := time.Now()
	db, err := client.Open(ctx, client.Options{Addrs: d.cluster.Addrs(), Timeout: stepTimeout})
	if err != nil {
		return fmt.Errorf("connecting: %w", err)
	}
	d.db = db
	d.startRegistering(ctx)
	st, err := d.awaitHealthy(ctx, "waiting for replicas")
	if err != nil {
		return err
	}
	d.say("a cluster: %d ranges, each on %d nodes, %s after the last node was there", st.Ranges, st.WantedReplicas,
		output.Duration(time.Since(begun)))
	return nil
}

// stepTimeout is how long the demo waits for one change of the cluster. It is far longer than any takes, so that a busy
// machine makes the demo slow and does not make it fail.
const stepTimeout = 60 * time.Second

// awaitHealthy waits until all nodes are live and every range has its replicas and a leaseholder.
func (d *demo) awaitHealthy(ctx context.Context, name string) (client.Status, error) {
	step := d.progress.Step(name, 0, progress.Things)
	defer step.Done()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return health.Await(ctx, d.db.Status, nodes)
}

// summary prints the resources that the demo used, and what to do next.
func (d *demo) summary(begun time.Time, peak int64) error {
	disk, err := diskUsage(d.cluster.Dir())
	if err != nil {
		return fmt.Errorf("measuring disk usage: %w", err)
	}
	d.printf("\n")
	if peak > 0 {
		d.say("memory of the three nodes together: %s at most", output.Bytes(peak))
	}
	d.say("disk: %s for %d copies of everything, logs included", output.Bytes(disk), nodes)
	d.say("all of it took %s", output.Duration(time.Since(begun)))
	d.printf("\n")
	if d.o.Keep {
		d.advice()
	} else {
		d.say("What to try next: \"%s demo --keep\" leaves the cluster running to play with; docs/tutorial.md builds a service.", d.o.Command)
	}
	return d.outErr
}

// advice prints how to use and how to end a cluster that keeps running.
func (d *demo) advice() {
	pids := lists.Map(d.cluster.PIDs(), func(pid int) string { return fmt.Sprint(pid) })
	d.say("The cluster stays: %s", strings.Join(d.cluster.Addrs(), " "))
	d.say("In a browser: http://%s/", d.cluster.Nodes()[0].Block().HTTP)
	d.say("What to try next:")
	addr := d.cluster.Addrs()[0]
	for _, line := range []string{
		"export LOCUS_ADDR=" + addr,
		d.o.Command + " scan -k " + keyspace + " --prefix LAS/2001-01-01/ --limit 3",
		d.o.Command + " fn run " + flights.FunctionName + " -k " + keyspace + " --prefix LAS/",
		d.o.Command + " app show " + salesapp.Name,
		d.o.Command + " range list -k " + keyspace,
	} {
		d.say("  %s", line)
	}
	d.say("To end it: kill %s; rm -r %s", strings.Join(pids, " "), d.cluster.Dir())
}

// say prints one indented line.
func (d *demo) say(format string, args ...any) { d.printf("  "+format+"\n", args...) }

func (d *demo) printf(format string, args ...any) {
	if _, err := fmt.Fprintf(d.out, format, args...); err != nil && d.outErr == nil {
		d.outErr = err
	}
}

func (d *demo) write(t *output.Table) {
	if err := t.Write(d.out, "  "); err != nil && d.outErr == nil {
		d.outErr = err
	}
}
