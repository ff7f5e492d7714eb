package doors

import (
	"context"

	"github.com/locuskv/locus/client"
)

// ReadFresh calls read with a timestamp at which reads of keys are linearizable. If another keyspace takes the name
// meanwhile, it refuses that timestamp, and read is called once more with a new one.
func ReadFresh(ctx context.Context, ks *client.Keyspace, keys [][]byte, read func(client.Timestamp) error) error {
	for again := false; ; again = true {
		at, err := ks.FreshKeys(ctx, keys)
		if err == nil {
			err = read(at)
		}
		if again || !as[*client.TimestampUnavailableError](err) {
			return err
		}
	}
}
