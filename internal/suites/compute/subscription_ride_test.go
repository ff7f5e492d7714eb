//go:build integration

package compute

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// Rule T34: a subscription shows a transaction's write to a participant without waiting for the unlock's ride. The time
// is fake, and passes only while everything waits.
func TestT34ASubscriptionHurriesAnUnlock(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		// Whichever range is the anchor, the subscription reads a key in a participant.
		v := l.subscribe(l.DB, keysShown("a", "z")).reaches(" ")
		time.Sleep(5 * time.Second)
		transact := func(value string, keys ...string) {
			_, err := l.DB.Transact(l.ctx, func(tx *client.Tx) error {
				for _, key := range keys {
					tx.Put(l.ks.Key([]byte(key)), []byte(value))
				}
				return nil
			})
			require.NoError(t, err)
		}

		// An unlock rides only if another lock came shortly before its own.
		for i := range 4 {
			transact("0", fmt.Sprint("b", i), fmt.Sprint("y", i))
		}
		transact("1", "a", "z")
		began := time.Now()
		v.reaches("1 1")
		require.Less(t, time.Since(began), 100*time.Millisecond)
	})
}
