package features

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestRecordsExpireUnderANewLeaseholder(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const ttl = 2 * failover
		w.put("session", client.TTL(ttl))
		expired := time.After(ttl + time.Second)
		w.crashLeaseholder()
		require.Equal(t, []string{"a=session", "z=session"}, w.records(w.ks))
		<-expired
		require.Empty(t, w.records(w.ks))
	})
}

// An add keeps the key's expiry, wherever its sum is computed. Otherwise a rate limit never resets.
func TestAnAddKeepsTheExpiry(t *testing.T) {
	// The procedure runs in the sequencer if it adds only to its home "a".
	add := udf.Procedure("add", func(_ context.Context, tx txn.Tx, keys []string) (_ any, failed error) {
		for _, key := range keys {
			failed = cmp.Or(failed, tx.Add("data", []byte(key), 1))
		}
		return nil, failed
	}, udf.Keyspaces("data"))
	inWorld(t, func(t *testing.T, w *world) {
		a, z := w.ks.Key([]byte("a")), w.ks.Key([]byte("z"))
		transact := func(f func(*client.Tx) error) func() error {
			return func() error {
				_, err := w.DB.Transact(w.ctx, f)
				return err
			}
		}
		call := func(keys ...string) func() error {
			return func() error {
				_, err := client.NewFunc[[]string, any]("add").Call(w.ctx, w.ks.Home([]byte("a")), keys)
				return err
			}
		}
		for name, run := range map[string]func() error{
			"one range":  transact(func(tx *client.Tx) error { tx.Add(a, 1); return nil }),
			"two ranges": transact(func(tx *client.Tx) error { tx.Add(a, 1); tx.Add(z, 1); return nil }),
			"before a get": transact(func(tx *client.Tx) error {
				tx.Add(a, 1)
				_, err := tx.Get(a)
				return err
			}),
			"after a get": transact(func(tx *client.Tx) error {
				_, err := tx.Get(a)
				tx.Add(a, 1)
				return err
			}),
			"after a put": transact(func(tx *client.Tx) error {
				tx.Put(a, []byte("1"), client.TTL(2*time.Second))
				tx.Add(a, 1)
				return nil
			}),
			"at home":        call("a"),
			"away from home": call("a", "z"),
		} {
			w.put("1", client.TTL(3*time.Second))
			time.Sleep(time.Second)
			require.NoError(t, run(), name)
			time.Sleep(1900 * time.Millisecond)
			assert.Contains(t, w.records(w.ks), "a=2", name)
			time.Sleep(200 * time.Millisecond)
			assert.Empty(t, w.records(w.ks), name)
		}
	}, add)
}
