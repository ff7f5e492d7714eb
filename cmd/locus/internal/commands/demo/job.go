package demo

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/parallel"
)

// The table shows the airports with the worst delays among those with enough flights for a meaningful average.
const (
	topAirports = 10
	minFlights  = 100
)

// delays is the job: a range function without an argument, whose result is a summary of every airport.
var delays = client.NewRangeFunc[*struct{}, []flights.Airport](flights.FunctionName)

// answer is the time and the traffic that a result took.
type answer struct {
	took     time.Duration
	received uint64 // bytes that this process received
	sent     uint64
}

// measure runs f, checks its result, and measures the time and the bytes on the client's connections.
func (d *demo) measure(f func() ([]flights.Airport, error)) (answer, error) {
	before, begun := d.db.Stats(), time.Now()
	airports, err := f()
	took, after := time.Since(begun), d.db.Stats()
	if err != nil {
		return answer{}, err
	}
	a := answer{took: took, received: after.BytesReceived - before.BytesReceived, sent: after.BytesSent - before.BytesSent}
	return a, d.check(airports)
}

// startRegistering registers the job's WebAssembly module in the background. Its compilation takes seconds and uses one
// core, so the next steps go on meanwhile.
func (d *demo) startRegistering(ctx context.Context) {
	d.registering.Go(func() {
		begun, r := time.Now(), &d.registered
		r.err = recoverPanic(func() (err error) {
			r.info, err = d.db.RegisterFunction(ctx, flights.FunctionName, flights.Module)
			return err
		})
		r.took = time.Since(begun)
	})
}

// registration is the result of registering the module.
type registration struct {
	info client.FunctionInfo
	took time.Duration
	err  error
}

// awaitRegistered waits until the module is registered.
func (d *demo) awaitRegistered(context.Context) error {
	step := d.progress.Step("registering "+flights.FunctionName, 0, progress.Things)
	d.registering.Wait()
	step.Done()
	r := d.registered
	if r.err != nil {
		return fmt.Errorf("registering %s: %w", flights.FunctionName, r.err)
	}
	d.say("registered %s version %d (%s of WebAssembly) in %s, while the data was loaded",
		r.info.Name, r.info.Version, output.Bytes(len(flights.Module)), output.Duration(r.took))
	return nil
}

// run runs the job over the whole keyspace.
func (d *demo) run(ctx context.Context, name string) (answer, error) {
	step := d.progress.Step(name, 0, progress.Things)
	defer step.Done()
	return d.measure(func() ([]flights.Airport, error) {
		return delays.Run(ctx, d.db.Keyspace(keyspace).All(), nil)
	})
}

// pages lists the page sizes that the pull is tried with. The fastest one counts.
var pages = []int{1 << 20, 256 << 10, 4 << 20}

// pull computes the same result in this process from every record: it reads all ranges concurrently at one timestamp,
// and processes each page while the next one is on its way.
func (d *demo) pull(ctx context.Context, page int) (answer, error) {
	step := d.progress.Step("pulling every record", d.rows, progress.Things)
	defer step.Done()
	return d.measure(func() ([]flights.Airport, error) {
		snapshot, err := d.db.Snapshot(ctx)
		if err != nil {
			return nil, err
		}
		defer snapshot.Close()
		parts := make([]flights.Accumulator, len(d.spans))
		ks := d.db.Keyspace(keyspace)
		err = parallel.Each(ctx, len(d.spans), func(ctx context.Context, i int) error {
			records := ks.Scan(ctx, ks.Span(d.spans[i].start, d.spans[i].end),
				client.AtTimestamp(snapshot.Timestamp()), client.PageBytes(page))
			return recoverPanic(func() error { return accumulate(records, &parts[i], step) })
		})
		if err != nil {
			return nil, err
		}
		var sum flights.Accumulator
		for i := range parts {
			sum.Merge(&parts[i])
		}
		d.partials = parts
		return sum.Airports(), nil
	})
}

// accumulate adds the records of one range to an accumulator.
func accumulate(records iter.Seq2[client.Item, error], into *flights.Accumulator, step *progress.Step) error {
	n := int64(0)
	for item, err := range records {
		if err != nil {
			return err
		}
		if err := into.Add(item.Key, item.Value); err != nil {
			return fmt.Errorf("record %q: %w", item.Key, err)
		}
		n++
		if n%1024 == 0 {
			step.Add(1024)
		}
	}
	return nil
}

// compare runs the job near the data and by pulling, several times each. It checks that all answers are equal, and
// prints the table and the best times. The first run of the job also fetches and compiles the module on every node, so
// it is listed separately.
func (d *demo) compare(ctx context.Context) error {
	first, err := d.run(ctx, "running where the data lies")
	if err != nil {
		return fmt.Errorf("running %s: %w", flights.FunctionName, err)
	}
	d.table()
	pushed, pulled, err := d.rounds(ctx)
	if err != nil {
		return err
	}
	d.say("pulling every record to the client gives the same answer: %d airports, %s flights", len(d.truth), output.Count(d.rows))
	between, err := d.partialBytes()
	if err != nil {
		return err
	}
	t := output.NewTable("", ">time", ">client and nodes", ">between nodes")
	for _, row := range []struct {
		name    string
		a       answer
		between string
	}{
		{"function where the data lies, first run", first, "+ the module"},
		{"function where the data lies, best of 3", pushed, "at most " + output.Bytes(between)},
		{"pulling every record, best of 3", pulled, "none"},
	} {
		t.Row(row.name, output.Duration(row.a.took), output.Bytes(row.a.received+row.a.sent), row.between)
	}
	d.write(t)
	wire := time.Duration(float64(pulled.received) * 8 / gigabit * float64(time.Second))
	d.say("(these are bytes on the network; at 1 Gbit/s, pulling every record would take at least %s)", output.Duration(wire))
	return nil
}

// gigabit is the speed of the network that the traffic is related to, in bits per second.
const gigabit = 1e9

// partialBytes returns the size of the partial results of all ranges, as nodes send them to the gateway. It is an upper
// bound: the results of the gateway's own ranges are not sent.
func (d *demo) partialBytes() (uint64, error) {
	var sum uint64
	for i := range d.partials {
		b, err := d.partials[i].MarshalBinary()
		if err != nil {
			return 0, fmt.Errorf("encoding a partial result: %w", err)
		}
		sum += uint64(len(b))
	}
	return sum, nil
}

// rounds alternates between the job and the pull and returns the fastest run of each. So both see the same state of the
// machine and of the engines, which still compact after the load. Every answer must be correct.
func (d *demo) rounds(ctx context.Context) (pushed, pulled answer, err error) {
	for i, page := range pages {
		a, err := d.run(ctx, "running it again")
		if err != nil {
			return pushed, pulled, fmt.Errorf("running %s again: %w", flights.FunctionName, err)
		}
		b, err := d.pull(ctx, page)
		if err != nil {
			return pushed, pulled, fmt.Errorf("pulling every record: %w", err)
		}
		if i == 0 || a.took < pushed.took {
			pushed = a
		}
		if i == 0 || b.took < pulled.took {
			pulled = b
		}
	}
	return pushed, pulled, nil
}

// check compares an answer with the first one, exactly.
func (d *demo) check(airports []flights.Airport) error {
	if d.truth == nil {
		d.truth = airports
	}
	if !reflect.DeepEqual(airports, d.truth) {
		return errors.New("the answer differs from the function's: this must not happen, please report it")
	}
	sum := lists.Sum(airports, func(x flights.Airport) int64 { return x.Flights })
	if sum != d.rows {
		return fmt.Errorf("the answer counts %d flights, and %d were loaded", sum, d.rows)
	}
	return nil
}

// table prints the airports with the highest mean delay.
func (d *demo) table() {
	t := output.NewTable("origin", ">flights", ">mean delay", ">late > 15 min", ">95th percentile")
	for _, a := range flights.Top(d.truth, topAirports, minFlights) {
		t.Row(a.Origin, output.Count(a.Flights), fmt.Sprintf("%.2f min", a.MeanDelay),
			fmt.Sprintf("%.1f %%", 100*a.DelayedShare), fmt.Sprintf("%d min", a.P95))
	}
	d.write(t)
}
