package functions

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
)

// cellBytes is about the size of a cell, the part of the data for which a node remembers a function's result.
const cellBytes = 1 << 20

// afterWrites measures a query that the nodes have answered before, after writes to a hundredth of the cells. It is apart
// from the other contenders, because the writes drop their results too.
func (b *bench) afterWrites(ctx context.Context, row *Row, ks *client.Keyspace, again *contender) error {
	ranges, err := ks.Ranges(ctx)
	if err != nil {
		return err
	}
	if _, err := again.turn(ctx); err != nil { // caches the results again, in case they were evicted
		return err
	}
	cells := lists.Sum(ranges, func(r client.RangeInfo) int { return int(r.Bytes/cellBytes) + 1 })
	writes, next := min((cells+99)/100, len(ranges)), 0
	c := &contender{
		state: again.state, scenario: again.scenario,
		name: fmt.Sprintf("%s, after writes to %d of about %d cells", again.name, writes, cells), unit: again.unit,
		turn: func(ctx context.Context) (float64, error) {
			for range writes {
				r := ranges[next%len(ranges)]
				next++
				if err := rewriteFirst(ctx, ks, ks.Span(r.Start, r.End)); err != nil {
					return 0, err
				}
			}
			return again.turn(ctx)
		},
	}
	if err := interleave(ctx, row, b.o.Rounds, c); err != nil {
		return err
	}
	row.aim(c.state, c.name, c.unit, c.median(), 20, true)
	return nil
}

// rewriteFirst puts the first record of a span again. Its value stays the same, and so does the right answer.
func rewriteFirst(ctx context.Context, ks *client.Keyspace, span client.Span) error {
	for item, err := range ks.Scan(ctx, span, client.Limit(1)) {
		if err == nil {
			_, err = ks.Put(ctx, item.Key, item.Value)
		}
		return err
	}
	return nil
}
