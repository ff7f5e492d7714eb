package functions

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
)

// hostile lists the functions of guests/hostile.c.
var hostile = []client.Func[[]byte, []byte]{
	client.NewFunc[[]byte, []byte]("bench-hostile-read", client.Raw), client.NewFunc[[]byte, []byte]("bench-hostile-write", client.Raw),
}

// hostileArguments are the arguments of the hostile functions. In this order, they make a call spin, recurse, take all
// memory and spin, and return a length that does not exist.
var hostileArguments = []string{"s", "d", "m", "l"}

const harmClients = 64

// harm measures the latency of gets and puts with and without hostile calls.
func (b *bench) harm(ctx context.Context, row *Row) error {
	err := b.register(ctx, []nodeFunction{{function: "bench-hostile-read", module: hostileModule}, {function: "bench-hostile-write", module: hostileModule}})
	if err != nil {
		return err
	}
	var gets, puts [2][]float64 // without and with hostile calls
	var calls atomic.Int64
	for round := range b.o.Rounds {
		for i := range 2 {
			with := (i + round) % 2
			g, p, err := b.latencies(ctx, with == 1, round, &calls)
			if err != nil {
				return err
			}
			gets[with], puts[with] = append(gets[with], g), append(puts[with], p)
		}
	}
	for _, k := range []struct {
		name    string
		samples [2][]float64
	}{{"gets", gets}, {"puts", puts}} {
		for i, state := range []string{"without", "with"} {
			row.Contenders = append(row.Contenders, Contender{
				State: state, Name: k.name + ", 99th percentile", Unit: "ms", Series: seriesOf(k.samples[i]),
			})
		}
		row.aim("", k.name+", 99th percentile, times as long as without", "x", times(load.Median(k.samples[1]), load.Median(k.samples[0])), 2, true)
	}
	row.Notes = append(row.Notes, fmt.Sprintf("%d hostile calls: read-only and read-write; spin, recurse, take memory, return a wrong length", calls.Load()))
	return nil
}

// latencies runs one turn, and returns the 99th percentiles of gets and puts in milliseconds.
func (b *bench) latencies(ctx context.Context, with bool, round int, calls *atomic.Int64) (gets, puts float64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var attack errgroup.Group
	if with {
		places, err := b.onePerStore(ctx)
		if err != nil {
			return 0, 0, err
		}
		for i, key := range places {
			attack.Go(func() error { return b.attack(ctx, key, round+i, calls) })
		}
	}
	_, plain := b.targets()
	var get, put *load.Report
	var honest errgroup.Group
	// Longer than other turns, because there is only one hostile call a second.
	d := max(2*b.o.Duration, time.Second)
	honest.Go(func() (err error) {
		get, err = b.runLoad(ctx, plain, "get", harmClients, d)
		return err
	})
	honest.Go(func() (err error) {
		put, err = b.runLoad(ctx, plain, "put", harmClients, d)
		return err
	})
	err = honest.Wait()
	cancel()
	if err = errors.Join(err, attack.Wait()); err != nil {
		return 0, 0, err
	}
	return milliseconds(get.All.P99.Duration()), milliseconds(put.All.P99.Duration()), nil
}

// onePerStore returns keys, one for each store that leads a range of the calls' keyspace.
func (b *bench) onePerStore(ctx context.Context) ([][]byte, error) {
	ranges, err := b.db.Keyspace(callKeyspace).Ranges(ctx)
	if err != nil {
		return nil, err
	}
	seen := make(map[client.StoreID]bool)
	var out [][]byte
	for _, r := range ranges {
		if r.Leaseholder != 0 && !seen[r.Leaseholder] {
			seen[r.Leaseholder] = true
			out = append(out, append(r.Start, 0)) // a key that the load does not use
		}
	}
	if len(out) != len(b.nodes.Nodes()) {
		return nil, fmt.Errorf("only %d of %d stores lead ranges", len(out), len(b.nodes.Nodes()))
	}
	return out, nil
}

// attack makes one hostile call a second until ctx ends. It returns an error if a call succeeds, or if it fails for any
// reason other than its own fault.
func (b *bench) attack(ctx context.Context, key []byte, from int, calls *atomic.Int64) error {
	target := b.db.Keyspace(callKeyspace).Key(key)
	for n := range retry.Pace(ctx, time.Second) {
		i := from + n
		argument := hostileArguments[i%len(hostileArguments)]
		_, err := hostile[i/len(hostileArguments)%len(hostile)].Call(ctx, target, []byte(argument))
		var fuel *client.FuelError
		var failed *client.FunctionError
		var limit *client.LimitError
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			return fmt.Errorf("the hostile call %q succeeded", argument)
		case !errors.As(err, &fuel) && !errors.As(err, &failed) && !errors.As(err, &limit) && !errors.Is(err, client.ErrFuelExhausted):
			return fmt.Errorf("the hostile call %q failed in an unexpected way: %w", argument, err)
		}
		calls.Add(1)
	}
	return nil
}
