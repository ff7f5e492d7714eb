//go:build integration

package compute

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

type body func(context.Context, txn.Tx) (string, error)

// bed is a cluster with the keyspaces home and away, whose groups end at a slash. Its procedures run the body that a test
// chooses for each call. The function append adds its argument to the value of its key.
type bed struct {
	*locustest.Cluster
	t    *testing.T
	body atomic.Pointer[body]
}

// paths are the ways in which a procedure can run. Each is the name of a procedure, and with "-as-caller" of another.
var paths = []string{"inline", "loop"}

func newBed(t *testing.T, options ...locustest.Option) *bed {
	b := &bed{t: t}
	run := func(ctx context.Context, tx txn.Tx, _ any) (string, error) { return (*b.body.Load())(ctx, tx) }
	in := udf.Keyspaces("home", "away", "missing")
	b.Cluster = locustest.New(t, append(options, locustest.Functions(
		udf.Procedure("loop", run, in), udf.Inline(udf.Procedure("inline", run, in)),
		udf.Procedure("loop-as-caller", run, in, udf.AsCaller()), udf.Inline(udf.Procedure("inline-as-caller", run, in, udf.AsCaller())),
		udf.ReadWrite("append", func(_ context.Context, tx udf.Tx, s string) (any, error) {
			old, _, err := tx.Get(tx.Call().Key)
			return nil, errors.Join(err, tx.Put(tx.Call().Key, append(old, s...)))
		})))...)
	for _, name := range []string{"home", "away"} {
		require.NoError(t, b.DB.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}}))
	}
	return b
}

// call runs a body in a procedure whose home is "a/", or in a client's transaction if the name is "client".
func (b *bed) call(db *client.DB, name string, f body, opts ...client.CallOption) (r client.Result[string], err error) {
	ctx := b.t.Context()
	if name == "client" {
		_, err = db.Transact(ctx, func(tx *client.Tx) (err error) {
			r.Value, err = f(ctx, tx.Portable())
			return err
		})
		return r, err
	}
	b.body.Store(&f)
	return client.NewFunc[any, string](name).Do(ctx, db.Keyspace("home").Home([]byte("a/")), nil, opts...)
}

// settled returns a record after all messages have had time to arrive.
func (b *bed) settled(keyspace, key string) client.Item {
	time.Sleep(3 * time.Second)
	item, err := b.DB.Keyspace(keyspace).Get(b.t.Context(), []byte(key))
	if !errors.Is(err, client.ErrNotFound) {
		require.NoError(b.t, err)
	}
	return item
}

func message(keyspace, key, text string) txn.Message {
	return txn.Message{Keyspace: keyspace, Key: []byte(key), Function: "append", Argument: fmt.Appendf(nil, "%q", text)}
}

func TestMessagesCommitWithTheirTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, locustest.Nodes(3))
		for _, path := range append(paths, "client") {
			send := func(text string, then func(txn.Tx) error) error {
				_, err := b.call(b.DB, path, func(_ context.Context, tx txn.Tx) (string, error) {
					return "", errors.Join(txn.Send(tx, message("away", path, text)), then(tx))
				})
				return err
			}
			require.NoError(t, send("a", func(tx txn.Tx) error { return txn.Send(tx, message("away", path, "b")) }), "without writes")
			require.Equal(t, "ab", string(b.settled("away", path).Value), path)

			require.Error(t, send("x", func(txn.Tx) error { return errors.New("failed") }))
			require.ErrorAs(t, send("x", func(tx txn.Tx) error { return txn.Send(tx, message("missing", "k", "")) }), new(*client.KeyspaceNotFoundError))
			require.ErrorContains(t, send("x", func(tx txn.Tx) error { return txn.Send(tx, txn.Message{Keyspace: "away", Key: []byte("k")}) }), "no name")
			require.ErrorContains(t, send("x", func(tx txn.Tx) (err error) {
				for i := 0; i < 1000 && err == nil; i++ {
					err = txn.Send(tx, message("away", path, "x"))
				}
				return err
			}), "messages sent by one call")

			runs := 0
			require.NoError(t, send("c", func(tx txn.Tx) error { // over two ranges, and with a conflict
				_, _, err := tx.Get("away", []byte("read"))
				if err != nil {
					return err
				}
				runs++
				if runs == 1 {
					_, err = b.DB.Keyspace("away").Put(t.Context(), []byte("read"), nil)
				}
				return errors.Join(err, tx.Add("home", []byte("a/n"), 1), tx.Put("away", []byte("written"), nil))
			}))
			require.Equal(t, 2, runs)
			require.Equal(t, "abc", string(b.settled("away", path).Value), path)
		}
	})
}

// A retry gets the outcome of a call that has only sent a message.
func TestARetrySendsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		for _, path := range paths {
			id, err := b.DB.NewRequestID(t.Context())
			require.NoError(t, err)
			for range 2 {
				_, err := b.call(b.DB, path, func(_ context.Context, tx txn.Tx) (string, error) {
					return "", txn.Send(tx, message("away", path, "a"))
				}, client.WithRequestID(id))
				require.NoError(t, err)
			}
			require.Equal(t, "a", string(b.settled("away", path).Value), path)
		}
	})
}

// Tables rely on this, so that no index entry outlives its record.
func TestWritesWithOneTTLExpireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		for _, path := range append(paths, "client") {
			for _, second := range []string{"home", "away"} {
				_, err := b.call(b.DB, path, func(_ context.Context, tx txn.Tx) (string, error) {
					err := txn.PutTTL(tx, "home", []byte("a/record"), nil, time.Hour)
					time.Sleep(2 * time.Millisecond)
					return "", errors.Join(err, txn.PutTTL(tx, second, []byte("a/entry"), nil, time.Hour))
				})
				require.NoError(t, err)
				record := b.settled("home", "a/record")
				require.Equal(t, time.Hour, record.Expires.Time().Sub(record.Timestamp.Time()))
				require.Equal(t, record.Expires, b.settled(second, "a/entry").Expires, "%s %s", path, second)
			}
		}
	})
}

func TestDryRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, locustest.Nodes(3))
		sell := func(_ context.Context, tx txn.Tx) (string, error) {
			_, _, err := tx.GetForUpdate("home", []byte("a/seat"))
			return "sold", errors.Join(err, tx.Add("home", []byte("a/sold"), 2), txn.PutTTL(tx, "home", []byte("a/seat"), []byte("ann"), time.Hour),
				tx.Delete("away", []byte("offer")), txn.Send(tx, message("away", "mail", "a")))
		}
		_, err := b.DB.Keyspace("home").Put(t.Context(), []byte("a/sold"), []byte("5"))
		require.NoError(t, err)
		id, err := b.DB.NewRequestID(t.Context())
		require.NoError(t, err)
		for _, path := range paths {
			r, err := b.call(b.DB, path, sell, client.DryRun(), client.WithRequestID(id))
			require.NoError(t, err)
			require.Equal(t, "sold", r.Value)
			require.Equal(t, []client.Write{
				{Keyspace: "away", Key: []byte("offer"), Delete: true},
				{Keyspace: "home", Key: []byte("a/seat"), Value: []byte("ann"), TTL: time.Hour},
				{Keyspace: "home", Key: []byte("a/sold"), Value: []byte("7")},
			}, r.Writes)
			require.Equal(t, []txn.Message{message("away", "mail", "a")}, r.Messages)

			began := time.Now()
			_, err = b.DB.Keyspace("home").Delete(t.Context(), []byte("a/seat"))
			require.NoError(t, err)
			require.Less(t, time.Since(began), 100*time.Millisecond, "the reservation has ended")

			r, err = b.call(b.DB, path, func(_ context.Context, tx txn.Tx) (string, error) { return "", tx.Put("home", []byte("a/sold"), nil) }, client.DryRun())
			require.NoError(t, err)
			require.Len(t, r.Writes, 1, "also if it could run at home")
			_, err = b.call(b.DB, path, func(context.Context, txn.Tx) (string, error) { return "", udf.Error(1, "taken") }, client.DryRun(), client.WithRequestID(id))
			require.ErrorContains(t, err, "taken")
			require.Equal(t, "5", string(b.settled("home", "a/sold").Value))
			require.Nil(t, b.settled("away", "mail").Value)
		}
		_, err = b.call(b.DB, "loop", sell, client.WithRequestID(id))
		require.NoError(t, err)
		require.Equal(t, "7", string(b.settled("home", "a/sold").Value), "the id was not used up")
		r, err := b.call(b.DB, "loop", sell, client.DryRun(), client.WithRequestID(id))
		require.NoError(t, err)
		require.Equal(t, "9", string(r.Writes[2].Value), "nor does a dry run find its outcome")

		require.NoError(t, b.DB.AlterKeyspace(t.Context(), "away", client.KeyspaceChange{Protected: new(true)}))
		_, err = b.call(b.DB, "loop", sell, client.DryRun())
		require.ErrorContains(t, err, "protected")
	})
}

// tenant returns the grants of a user who may use the group "a/" in both keyspaces, and read "r/".
func tenant() (grants []client.Grant) {
	for _, keyspace := range []string{"home", "away"} {
		for p, prefixes := range map[client.Permission]string{"read": "a/ r/", "write": "a/ w/"} {
			for prefix := range strings.FieldsSeq(prefixes) {
				grants = append(grants, client.Grant{Permission: p, Keyspace: keyspace, Prefix: []byte(prefix)})
			}
		}
		for _, function := range []string{"inline*", "loop*", "append"} {
			grants = append(grants, client.Grant{Permission: "execute", Function: function, Keyspace: keyspace, Prefix: []byte("a/")})
		}
	}
	return grants
}

func TestU26AsCallerAllowsWhatAClientMayDo(t *testing.T) {
	accesses := map[string]func(tx txn.Tx, keyspace string, key []byte) error{
		"Get":          func(tx txn.Tx, ks string, key []byte) error { _, _, err := tx.Get(ks, key); return err },
		"GetForUpdate": func(tx txn.Tx, ks string, key []byte) error { _, _, err := tx.GetForUpdate(ks, key); return err },
		"Expiry":       func(tx txn.Tx, ks string, key []byte) error { _, err := tx.(txn.Writer).Expiry(ks, key); return err },
		"GetMany": func(tx txn.Tx, ks string, key []byte) error {
			_, err := tx.GetMany(txn.Key{Keyspace: "home", Key: []byte("a/1")}, txn.Key{Keyspace: ks, Key: key})
			return err
		},
		"Scan":     func(tx txn.Tx, ks string, key []byte) error { return scan(tx, ks, txn.Prefix(key)) },
		"Scan far": func(tx txn.Tx, ks string, key []byte) error { return scan(tx, ks, txn.Span{Start: key}) },
		"Put":      func(tx txn.Tx, ks string, key []byte) error { return tx.Put(ks, key, []byte("1")) },
		"PutTTL":   func(tx txn.Tx, ks string, key []byte) error { return txn.PutTTL(tx, ks, key, []byte("1"), time.Hour) },
		"Add":      func(tx txn.Tx, ks string, key []byte) error { return tx.Add(ks, key, 1) },
		"Delete":   func(tx txn.Tx, ks string, key []byte) error { return tx.Delete(ks, key) },
		"Send":     func(tx txn.Tx, ks string, key []byte) error { return txn.Send(tx, message(ks, string(key)+"m", "")) },
	}
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, locustest.Nodes(3), locustest.Permissions())
		ann, denials := b.User(t, "ann", tenant()...), 0
		for name, access := range accesses {
			for _, keyspace := range []string{"home", "away"} {
				for _, key := range []string{"a/1", "r/1", "w/1", "b/1"} {
					f := func(_ context.Context, tx txn.Tx) (string, error) { return "", access(tx, keyspace, []byte(key)) }
					_, err := b.call(ann, "client", f)
					want, denied := errors.AsType[*client.DeniedError](err)
					for _, path := range paths {
						_, err := b.call(ann, path+"-as-caller", f)
						got, _ := errors.AsType[*client.DeniedError](err)
						require.Equal(t, want, got, "%s of %s %s, %s", name, keyspace, key, path)
						require.Equal(t, denied, err != nil, err)
					}
					if denied {
						denials++
					}
				}
			}
		}
		require.Equal(t, 52, denials)
	})
}

func scan(tx txn.Tx, keyspace string, span txn.Span) (err error) {
	for _, err = range tx.Scan(keyspace, span) {
	}
	return err
}

// A user with execute on its own tenant's prefix names its own home key, and another tenant in the argument.
func TestU26ATenantCannotSellAnotherTenantsSeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, locustest.Nodes(3), locustest.Permissions())
		ann := b.User(t, "ann", tenant()...)
		sell := func(tenant string) body {
			return func(ctx context.Context, tx txn.Tx) (string, error) {
				caller := udf.CallInfo(ctx).Caller
				return caller, tx.Put("home", []byte(tenant+"/seat"), []byte(caller))
			}
		}
		taken := func(context.Context, txn.Tx) (string, error) { return "", udf.Error(1, "seat 7 is taken") }
		for _, path := range paths {
			_, err := b.call(ann, path+"-as-caller", sell("b"))
			require.ErrorContains(t, err, `user "ann" lacks the permission write`)
			require.Nil(t, b.settled("home", "b/seat").Value)
			r, err := b.call(ann, path+"-as-caller", sell("a"))
			require.NoError(t, err)
			require.Equal(t, "ann", r.Value)
			_, err = b.call(ann, path+"-as-caller", taken)
			require.ErrorContains(t, err, "seat 7 is taken")
			_, err = b.call(ann, path+"-as-caller", sell("a"), client.DryRun())
			require.NoError(t, err)

			// Without the option, the grant confines the procedure, and its details are hidden.
			_, err = b.call(ann, path, sell("c"))
			require.ErrorContains(t, err, "--unconfined")
			r, err = b.call(ann, path, sell("a"))
			require.NoError(t, err)
			require.Equal(t, "ann", r.Value)
			_, err = b.call(ann, path, taken)
			require.ErrorContains(t, err, "details are hidden")
			_, err = b.call(ann, path, sell("c"), client.DryRun())
			require.ErrorContains(t, err, "a dry run shows")
		}
	})
}

func TestCallerIsEmptyWithoutPermissions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		r, err := b.call(b.DB, "inline-as-caller", func(ctx context.Context, tx txn.Tx) (string, error) {
			return udf.CallInfo(ctx).Caller, tx.Put("away", []byte("k"), nil)
		})
		require.NoError(t, err)
		require.Empty(t, r.Value)
	})
}
