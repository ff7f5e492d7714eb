package functions

import (
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/examples/flights/delays"
	"github.com/locuskv/locus/internal/base/parallel"
)

// pull computes the aggregate in this process from all records.
func (l *layout) pull(ctx context.Context, db *client.DB, p plan) ([]flights.Airport, error) {
	parts := make([]delays.Accumulator, p.scans)
	err := p.pull(ctx, db, l.keyspace, func(part int, item client.Item) error { return l.add(&parts[part], item.Key, item.Value) })
	if err != nil {
		return nil, err
	}
	for i := range parts[1:] {
		parts[0].Merge(&parts[i+1])
	}
	return parts[0].Airports(), nil
}

// plan is a way to pull the records of a keyspace: the number of concurrent scans, and the page size in bytes.
type plan struct{ scans, page int }

func (p plan) String() string {
	if p.scans == 1 {
		return fmt.Sprintf("one scan, pages of %d KiB", p.page>>10)
	}
	return fmt.Sprintf("%d scans, pages of %d KiB", p.scans, p.page>>10)
}

// plans lists the ways to pull that are tried. The fastest one counts.
var plans = []plan{{1, 256 << 10}, {1, 1 << 20}, {1, 4 << 20}, {4, 256 << 10}, {4, 1 << 20}, {4, 4 << 20}}

// pull calls f with all records of a keyspace at one timestamp. The records of each part arrive in sequence.
func (p plan) pull(ctx context.Context, db *client.DB, name string, f func(part int, item client.Item) error) error {
	ks := db.Keyspace(name)
	spans := []client.Span{ks.All()}
	if p.scans > 1 {
		ranges, err := ks.Ranges(ctx)
		if err != nil {
			return err
		}
		spans = spansOf(ks, ranges, p.scans)
	}
	snapshot, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	err = parallel.Each(ctx, len(spans), func(ctx context.Context, part int) error {
		for item, err := range ks.Scan(ctx, spans[part], client.AtTimestamp(snapshot.Timestamp()), client.PageBytes(p.page)) {
			if err != nil {
				return err
			}
			if err := f(part, item); err != nil {
				return err
			}
		}
		return nil
	})
	return errors.Join(err, snapshot.Close())
}

// spansOf divides a keyspace into at most n spans with about the same number of ranges.
func spansOf(ks *client.Keyspace, ranges []client.RangeInfo, n int) []client.Span {
	n = min(n, len(ranges))
	var out []client.Span
	for i := range n {
		first, last := ranges[i*len(ranges)/n], ranges[(i+1)*len(ranges)/n-1]
		out = append(out, ks.Span(first.Start, last.End))
	}
	return out
}

// tries is how often each plan is tried. Its shortest time counts, because other load on the machine only makes it
// longer.
const tries = 2

// best tries all plans on a keyspace, and remembers the fastest.
func (b *bench) best(ctx context.Context, l *layout, db *client.DB, far string) (plan, error) {
	if p, ok := b.plans[l.keyspace+far]; ok {
		return p, nil
	}
	best, least := plan{}, 0.0
	for range tries {
		for _, p := range plans {
			took, err := timed(func(ctx context.Context) error {
				_, err := l.pull(ctx, db, p)
				return err
			})(ctx)
			if err != nil {
				return plan{}, err
			}
			if least == 0 || took < least {
				best, least = p, took
			}
		}
	}
	b.plans[l.keyspace+far] = best
	return best, nil
}
