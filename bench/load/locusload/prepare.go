package locusload

import (
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
)

// MaxRanges bounds the number of ranges that Prepare creates.
const MaxRanges = 1024

// Prepare creates a keyspace with the given number of ranges, which get the same number of loaded keys each, unless the
// keyspace exists. Then it waits until the leaseholders of its ranges are spread over the nodes, for at most
// RestWithin. The placement driver does that. progress, if not nil, receives the number of ranges whose leaseholders
// need not move any more.
func Prepare(ctx context.Context, db *client.DB, name string, ranges int, progress func(placed int)) error {
	if ranges < 1 || ranges > MaxRanges {
		return fmt.Errorf("--ranges %d is not between 1 and %d", ranges, MaxRanges)
	}
	return createSpread(ctx, db, name, client.KeyspaceOptions{SplitAt: load.Splits(ranges)}, progress)
}

func createSpread(ctx context.Context, db *client.DB, name string, o client.KeyspaceOptions, progress func(placed int)) error {
	ranges, err := len(o.SplitAt)+1, db.CreateKeyspace(ctx, name, o)
	if exists := new(client.KeyspaceExistsError); errors.As(err, &exists) {
		ranges = 1 // an existing keyspace keeps its ranges
	} else if err != nil {
		return err
	}
	return Spread(ctx, db, name, ranges, progress)
}

// Leases returns how many ranges of a keyspace each store leads. Ranges without a known leaseholder are counted under
// 0.
func Leases(ctx context.Context, db *client.DB, name string) (map[client.StoreID]int, error) {
	ranges, err := db.Keyspace(name).Ranges(ctx)
	if err != nil {
		return nil, err
	}
	out := make(map[client.StoreID]int)
	for _, r := range ranges {
		out[r.Leaseholder]++
	}
	return out, nil
}

// Fill writes the keys from 0 on. progress, if not nil, receives the number of acknowledged keys from time to time.
func Fill(ctx context.Context, k *client.Keyspace, o load.Options, progress func(written int64)) error {
	w := k.BulkWriter(ctx, client.BulkOptions{})
	err := fill(w, o, progress)
	return errors.Join(err, w.Close())
}

func fill(w *client.BulkWriter, o load.Options, progress func(int64)) error {
	values := load.NewValues(o.Seed, o.ValueSize)
	var key []byte
	for i := range uint64(o.Keys) {
		key = load.AppendKey(key[:0], i)
		if err := w.Put(key, values.Next()); err != nil {
			return err
		}
		if i%1024 == 0 && progress != nil {
			progress(int64(w.Written()))
		}
	}
	return nil
}
