package functions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/base/retry"
)

// spin is the endless function of guests/spin.c.
var spin = client.NewRangeFunc[[]byte, []byte]("bench-spin", client.Raw)

const (
	// workWithin bounds the wait until all nodes are working, and until none is. Both take far less time.
	workWithin = time.Minute
	// pollWork is the pause between two polls of the nodes. A poll itself takes longer.
	pollWork = time.Millisecond
)

// cancel measures for how long endless guests continue after their caller has cancelled the run.
func (b *bench) cancel(ctx context.Context, row *Row) error {
	if err := b.register(ctx, []nodeFunction{{function: "bench-spin", module: spinModule}}); err != nil {
		return err
	}
	var stopped, returned []float64
	for range b.o.Rounds {
		s, t, err := b.cancelled(ctx)
		if err != nil {
			return err
		}
		stopped, returned = append(stopped, s), append(returned, t)
	}
	const all = "the last range has stopped"
	row.Contenders = append(row.Contenders,
		Contender{Name: all, Unit: "ms", Series: seriesOf(stopped)},
		Contender{Name: "the caller has its error", Unit: "ms", Series: seriesOf(returned)})
	row.aim("", all, "ms", load.Median(stopped), 100, true)
	row.Notes = append(row.Notes, "what the nodes' metrics are asked for counts: an upper bound")
	return nil
}

// cancelled waits until all nodes are working, cancels the run, and returns the milliseconds until no node works any
// more, and until the caller gets its error.
func (b *bench) cancelled(ctx context.Context) (stopped, returned float64, err error) {
	caller, cancel := context.WithCancel(ctx)
	defer cancel()
	type end struct {
		at  time.Time
		err error
	}
	ended := make(chan end, 1)
	go func() {
		var err error
		for err == nil { // a run over little data may end before all nodes work on it
			_, err = spin.Run(caller, b.db.Keyspace(callKeyspace).All(), nil)
		}
		ended <- end{time.Now(), err}
	}()
	if err := b.awaitWork(ctx, func(n int) bool { return n > 0 }); err != nil {
		cancel()
		return 0, 0, errors.Join(err, (<-ended).err)
	}
	begun := time.Now()
	cancel()
	err = b.awaitWork(ctx, func(n int) bool { return n == 0 })
	stopped = milliseconds(time.Since(begun))
	e := <-ended
	if !errors.Is(e.err, context.Canceled) {
		err = errors.Join(err, fmt.Errorf("a run that was cancelled ended with %w", e.err))
	}
	return stopped, milliseconds(e.at.Sub(begun)), err
}

// awaitWork waits until the number of ranges that each node works on satisfies wanted.
func (b *bench) awaitWork(ctx context.Context, wanted func(ranges int) bool) error {
	ctx, cancel := context.WithTimeout(ctx, workWithin)
	defer cancel()
	for {
		asked := time.Now()
		n, err := b.nodes.workingRanges(ctx)
		if err != nil {
			return err
		}
		if lists.Count(n, wanted) == len(n) {
			return nil
		}
		if retry.Sleep(ctx, pollWork-time.Since(asked)) != nil {
			return fmt.Errorf("the nodes work on %v ranges: %w", n, ctx.Err())
		}
	}
}

// workingRanges returns how many ranges each node works on. It asks all nodes concurrently.
func (n *nodes) workingRanges(ctx context.Context) ([]int, error) {
	list := n.Nodes()
	out := make([]int, len(list))
	return out, parallel.Each(ctx, len(list), func(ctx context.Context, i int) error {
		m, err := list[i].Metrics(ctx)
		if err != nil {
			return err
		}
		ranges, known := m["locus_run_parts_working"]
		if !known {
			return fmt.Errorf("%s does not report how many ranges it works on", list[i].Name())
		}
		out[i] = int(ranges)
		return nil
	})
}
