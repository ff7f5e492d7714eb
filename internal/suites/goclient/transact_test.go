//go:build integration

package goclient

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestTransactWritesAllAtOneTimestamp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		a, b := n.create("a", "m"), n.create("b")
		must(putAll(n.DB, a, "old", "gone", "x"))
		at, err := n.Transact(ctx, func(tx *client.Tx) error {
			value := []byte("1")
			tx.Put(keyIn(a, "k"), value)
			value[0] = '2' // the transaction has a copy
			tx.Put(keyIn(a, "x"), value)
			tx.Put(keyIn(b, "empty"), nil)
			tx.Delete(keyIn(a, "gone"))
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, at, must(a.Get(ctx, []byte("x"))).Timestamp)
		require.Equal(t, at, must(b.Get(ctx, []byte("empty"))).Timestamp)
		require.Equal(t, map[string]string{"k": "1", "x": "2"}, recordsOf(t, a, client.AtTimestamp(at)))
		require.Equal(t, map[string]string{"gone": "old", "x": "old"}, recordsOf(t, a, client.AtTimestamp(at-1)))
		require.Empty(t, recordsOf(t, b, client.AtTimestamp(at-1)))

		refused := errors.New("refused")
		at, err = n.Transact(ctx, func(tx *client.Tx) error {
			tx.Delete(keyIn(a, "k"))
			return refused
		})
		require.Same(t, refused, err)
		require.Zero(t, at)
		require.Contains(t, recordsOf(t, a), "k")
		require.Zero(t, must(n.Transact(ctx, func(*client.Tx) error { return nil })))
	})
}

// A transaction that only reads returns a timestamp at which a snapshot has what it has read.
func TestTransactReturnsTheTimestampOfItsReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "m")
		for name, read := range map[string]func(*client.Tx) error{
			"one get":  func(tx *client.Tx) error { return second(tx.Get(keyIn(ks, "x"))) },
			"two gets": func(tx *client.Tx) error { return second(tx.GetMany(keyIn(ks, "a"), keyIn(ks, "x"))) },
			"one scan": func(tx *client.Tx) error { return second(scanned(tx, ks.All())) },
			"one page": func(tx *client.Tx) error { return second(scanned(tx, ks.Prefix([]byte("x")))) },
			"a limit":  func(tx *client.Tx) error { return second(scanned(tx, ks.All(), client.Limit(1))) },
		} {
			before := must(putAll(n.DB, ks, name, "a", "x"))
			at := must(n.Transact(ctx, read))
			require.GreaterOrEqual(t, at, before, name)
			require.Less(t, at, must(putAll(n.DB, ks, "later", "a", "x")), name)
		}
	})
}

// Rule T14: neither an error nor a result of the function counts if another transaction came between its reads.
func TestTransactIgnoresReadsThatWereNeverTrueTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "m")
		get := func(tx *client.Tx, name string) string { return string(must(tx.Get(keyIn(ks, name))).Value) }
		scan := func(tx *client.Tx, name string) string {
			return string(must(scanned(tx, ks.Prefix([]byte(name))))[0].Value)
		}
		for how, read := range map[string]func(*client.Tx, string) string{"get": get, "scan": scan} {
			for outcome, conclude := range map[string]func(tx *client.Tx, equal bool) error{
				"a result": func(*client.Tx, bool) error { return nil },
				"an error": func(_ *client.Tx, equal bool) error { return map[bool]error{false: errors.New("a loss")}[equal] },
				"a condition": func(tx *client.Tx, equal bool) error {
					if !equal { // the participant refuses this before the anchor checks what was read there
						tx.Put(keyIn(ks, "b"), nil)
						tx.Put(keyIn(ks, "x"), nil, client.IfAbsent())
					}
					return nil
				},
			} {
				must(putAll(n.DB, ks, "1", "a", "x"))
				var seen []string
				_, err := n.Transact(ctx, func(tx *client.Tx) error {
					a := read(tx, "a")
					if len(seen) == 0 {
						must(putAll(n.DB, ks, "2", "a", "x"))
					}
					x := read(tx, "x")
					seen = append(seen, a+x)
					return conclude(tx, a == x)
				})
				require.NoError(t, err, "%s, %s", how, outcome)
				require.Equal(t, []string{"12", "22"}, seen, "%s, %s", how, outcome)
			}
		}
	})
}

// Rule T14: a scan of several ranges is checked like several reads. Its timestamp may be above a write in one range, and below an
// earlier write of another client in the next.
func TestTransactChecksAScanOfSeveralRanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "m")
		for want, span := range map[int]client.Span{1: ks.Prefix([]byte("x")), 2: ks.All()} {
			runs := 0
			must(n.Transact(ctx, func(tx *client.Tx) error {
				must(scanned(tx, span))
				runs++
				if runs == 1 {
					must(putAll(n.DB, ks, "v", "x"))
				}
				return nil
			}))
			require.Equal(t, want, runs)
		}
	})
}

func TestTransactConditions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		a, b := n.create("a"), n.Keyspace("b")
		require.NoError(t, n.CreateKeyspace(ctx, "b", client.KeyspaceOptions{Partition: client.PartitionHash}))
		at := must(putAll(n.DB, b, "v", "k"))
		current := client.Item{Key: []byte("k"), Value: []byte("v"), Timestamp: at}
		for _, c := range []struct {
			key    string
			option client.WriteOption
			want   client.ConditionError
		}{
			{"k", client.IfAbsent(), client.ConditionError{Exists: true, Current: current, Want: client.Condition{Absent: true}}},
			{"k", client.IfValue([]byte("w")), client.ConditionError{Exists: true, Current: current, Want: client.Condition{Value: []byte("w")}}},
			{"k", client.IfTimestamp(at - 1), client.ConditionError{Exists: true, Current: current, Want: client.Condition{Timestamp: at - 1}}},
			{"none", client.IfValue([]byte("w")), client.ConditionError{Want: client.Condition{Value: []byte("w")}}},
		} {
			c.want.Keyspace, c.want.Key = "b", []byte(c.key)
			for _, inAnchor := range []bool{false, true} {
				_, err := n.Transact(ctx, func(tx *client.Tx) error {
					if inAnchor {
						tx.Put(keyIn(b, c.key+"2"), []byte("w"))
					}
					tx.Put(keyIn(a, c.key), nil, client.IfAbsent())
					tx.Put(keyIn(b, c.key), nil, c.option)
					return nil
				})
				require.Equal(t, &c.want, err)
				require.ErrorContains(t, err, `of keyspace "b"`)
			}
		}
		require.Empty(t, recordsOf(t, a))
		must(n.Transact(ctx, func(tx *client.Tx) error {
			tx.Put(keyIn(a, "k"), []byte("v"), client.IfAbsent())
			tx.Delete(keyIn(b, "k"), client.IfTimestamp(at))
			return nil
		}))
		require.Len(t, recordsOf(t, a), 1)
		require.Empty(t, recordsOf(t, b))
	})
}

// Rule T8: times to live count from the commit in all ranges, and a record that expires after it was read is a conflict.
func TestTransactExpiry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "m")
		end := time.Now().Add(time.Hour).Truncate(time.Millisecond)
		at := must(n.Transact(ctx, func(tx *client.Tx) error {
			tx.Put(keyIn(ks, "a"), nil, client.TTL(time.Minute))
			tx.Put(keyIn(ks, "x"), nil, client.TTL(time.Minute))
			tx.Put(keyIn(ks, "y"), nil, client.ExpiresAt(end))
			tx.Put(keyIn(ks, "z"), nil, client.TTL(time.Minute))
			tx.Put(keyIn(ks, "z"), nil)
			return nil
		}))
		must(n.Transact(ctx, func(tx *client.Tx) error {
			items := must(tx.GetMany(keyIn(ks, "a"), keyIn(ks, "x"), keyIn(ks, "y"), keyIn(ks, "z")))
			require.Equal(t, time.Minute, items[0].Expires.Time().Sub(at.Time()))
			require.Equal(t, items[0].Expires, items[1].Expires)
			require.WithinDuration(t, end, items[2].Expires.Time(), 0)
			require.Zero(t, items[3].Expires)
			return nil
		}))

		for _, lease := range []string{"b", "w"} { // in the anchor, and outside
			must(ks.Put(ctx, []byte(lease), nil, client.TTL(100*time.Millisecond)))
			var held bool
			must(n.Transact(ctx, func(tx *client.Tx) error {
				held = second(tx.Get(keyIn(ks, lease))) == nil
				require.Eventually(t, func() bool { return errors.Is(second(ks.Get(ctx, []byte(lease))), client.ErrNotFound) },
					time.Minute, 5*time.Millisecond)
				tx.Put(keyIn(ks, "a"), nil)
				return nil
			}))
			require.False(t, held, lease)
		}
	})
}

func TestTransactGivesUpAmongConflicts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "m")
		// conflicting returns a function that never commits, and calls then in each run.
		conflicting := func(ks *client.Keyspace, key string, then func()) func(*client.Tx) error {
			return func(tx *client.Tx) error {
				then()
				if _, err := tx.GetMany(keyIn(ks, key)); err != nil {
					return err
				}
				must(n.Keyspace("a").Put(ctx, []byte(key), nil))
				tx.Put(keyIn(ks, "b"), nil)
				return nil
			}
		}
		for _, key := range []string{"a", "x"} {
			ending, cancel := context.WithCancel(ctx)
			runs := 0
			_, err := n.Transact(ending, conflicting(ks, key, func() {
				runs++
				if runs == 4 {
					cancel()
				}
			}))
			cancel()
			conflict := errorAs[*client.ConflictError](t, err)
			require.Equal(t, &client.ConflictError{Keyspace: "a", Key: []byte(key), Tries: 3, Cause: conflict.Cause}, conflict)
			require.ErrorIs(t, err, context.Canceled)
			require.ErrorContains(t, err, fmt.Sprintf(`in 3 tries it conflicted with other writes, most recently on key %q of keyspace "a"`, key))
		}
		hasty := n.open(time.Second)
		_, err := hasty.Transact(ctx, conflicting(hasty.Keyspace("a"), "x", func() {}))
		require.Greater(t, errorAs[*client.ConflictError](t, err).Tries, 1)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotContains(t, recordsOf(t, ks), "b")
	})
}

func TestTransactInDroppedKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		other, stays := n.open(time.Minute), n.create("stays")
		for name, use := range map[string]func(*client.Tx, *client.Keyspace) error{
			"get":  func(tx *client.Tx, ks *client.Keyspace) error { return second(tx.GetMany(keyIn(ks, "k"))) },
			"scan": func(tx *client.Tx, ks *client.Keyspace) error { return second(scanned(tx, ks.All())) },
			"put":  func(tx *client.Tx, ks *client.Keyspace) error { tx.Put(keyIn(ks, "k"), nil); return nil },
		} {
			ks := n.create(name)
			for _, anchor := range []bool{false, true} {
				f := func(tx *client.Tx) error {
					if !anchor {
						tx.Put(keyIn(stays, name), nil)
					}
					defer tx.Put(keyIn(stays, name), nil)
					return use(tx, ks)
				}
				must(ks.Put(ctx, []byte("old"), nil)) // so the client knows the id of the keyspace
				require.NoError(t, other.DropKeyspace(ctx, name))
				require.NoError(t, other.CreateKeyspace(ctx, name, client.KeyspaceOptions{Partition: client.PartitionHash}))
				require.NoError(t, second(n.Transact(ctx, f)), "%s in a keyspace that was replaced", name)
				require.Equal(t, name == "put", len(recordsOf(t, ks)) == 1)

				must(stays.Delete(ctx, []byte(name)))
				require.NoError(t, other.DropKeyspace(ctx, name))
				require.Equal(t, name, errorAs[*client.KeyspaceNotFoundError](t, second(n.Transact(ctx, f))).Name)
				require.Empty(t, recordsOf(t, stays))
				n.create(name)
			}
		}
	})
}

// What was read in a keyspace that is replaced during the run does not count, whether the function writes or not.
func TestTransactWhileKeyspaceIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		stays, ks := n.create("stays"), n.create("a")
		for name, read := range map[string]func(*client.Tx) bool{
			"get":  func(tx *client.Tx) bool { return second(tx.Get(keyIn(ks, "k"))) == nil },
			"scan": func(tx *client.Tx) bool { return len(must(scanned(tx, ks.All()))) > 0 },
		} {
			for _, writes := range []bool{true, false} {
				must(ks.Put(ctx, []byte("k"), nil))
				var found []bool
				_, err := n.Transact(ctx, func(tx *client.Tx) error {
					if found = append(found, read(tx)); len(found) == 1 {
						require.NoError(t, n.DropKeyspace(ctx, "a"))
						n.create("a")
					}
					if writes {
						tx.Put(keyIn(stays, "k"), nil)
					}
					return second(tx.GetMany(keyIn(stays, "other")))
				})
				require.NoError(t, err, "%s, writes: %v", name, writes)
				require.Equal(t, []bool{true, false}, found, "%s, writes: %v", name, writes)
			}
		}
	})
}

// No commit can check that a keyspace is still missing. A function that ignored it could see half of a transaction.
func TestTransactFailsAtAMissingKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		stays, dropped := n.create("stays"), n.create("dropped")
		must(dropped.Put(ctx, []byte("k"), nil))
		require.NoError(t, n.open(time.Minute).DropKeyspace(ctx, "dropped"))
		for _, missing := range []*client.Keyspace{dropped, n.Keyspace("never")} {
			for _, writes := range []bool{true, false} {
				errorAs[*client.KeyspaceNotFoundError](t, second(n.Transact(ctx, func(tx *client.Tx) error {
					errorAs[*client.KeyspaceNotFoundError](t, second(tx.Get(keyIn(missing, "k"))))
					if writes {
						tx.Put(keyIn(stays, "k"), nil)
					}
					return nil
				})))
			}
		}
		require.Empty(t, recordsOf(t, stays))
	})
}

func TestTransactWithAScanThatNeverEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a")
		must(ks.Put(ctx, []byte("k"), nil))
		written := must(ks.Put(ctx, []byte("l"), nil))
		var next func() (client.Item, error, bool)
		at := must(n.Transact(ctx, func(tx *client.Tx) error {
			next, _ = iter.Pull2(tx.Scan(ks.All()))
			_, err, _ := next()
			return err
		}))
		require.GreaterOrEqual(t, at, written)
		require.Panics(t, func() { _, _, _ = next() })
	})
}

func TestTransactRefusesWrongArguments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks, foreign := n.create("a"), n.open(time.Minute).Keyspace("a")
		k := keyIn(ks, "k")
		put := func(key client.Key, opts ...client.WriteOption) func(*client.Tx) error {
			return func(tx *client.Tx) error { tx.Put(key, nil, opts...); return nil }
		}
		scan := func(span client.Span, opts ...client.ReadOption) func(*client.Tx) error {
			return func(tx *client.Tx) error { return second(scanned(tx, span, opts...)) }
		}
		for _, c := range []struct {
			want string
			f    func(*client.Tx) error
		}{
			{"the key has no keyspace", put(client.Key{})},
			{"the key belongs to a different DB", put(keyIn(foreign, "k"))},
			{"the key is empty", put(ks.Key(nil))},
			{"the key is empty", func(tx *client.Tx) error { return second(tx.Get(ks.Key(nil))) }},
			{"does not accept a request id", put(k, client.WithRequestID(must(n.NewRequestID(ctx))))},
			{"time to live", put(k, client.TTL(-time.Second))},
			{"", func(tx *client.Tx) error { tx.Delete(k, client.TTL(time.Second)); return nil }},
			{"the span has no keyspace", scan(client.Span{})},
			{"the span belongs to a different DB", scan(foreign.All())},
			{"reads the newest data", scan(ks.All(), client.Eventual())},
			{"reads the newest data", scan(ks.All(), client.AtTimestamp(1))},
		} {
			_, err := n.Transact(ctx, func(tx *client.Tx) error {
				tx.Put(keyIn(ks, "before"), nil)
				defer tx.Put(keyIn(ks, "after"), nil)
				return c.f(tx)
			})
			require.Contains(t, errorAs[*client.InvalidArgumentError](t, err).Reason, c.want)
		}
		errorAs[*client.InvalidArgumentError](t, second(n.Transact(ctx, nil)))
		require.Equal(t, "none", errorAs[*client.KeyspaceNotFoundError](t, second(putAll(n.DB, n.Keyspace("none"), "", "k"))).Name)

		var kept *client.Tx
		require.PanicsWithValue(t, "its own", func() {
			_, _ = n.Transact(ctx, func(tx *client.Tx) error {
				kept = tx
				tx.Put(k, nil)
				panic("its own")
			})
		})
		require.Panics(t, func() { kept.Put(k, nil) })
		require.Empty(t, recordsOf(t, ks))
	})
}

// Each of several transactions takes a place if one is free. With snapshot isolation alone, all would.
func TestTransactHasNoWriteSkew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const places, guests = 3, 12
		n := startTxNode(t)
		ks := n.create("a", "04", "08")
		var all sync.WaitGroup
		for i := range guests {
			all.Go(func() {
				_, err := n.Transact(ctx, func(tx *client.Tx) error {
					taken, err := scanned(tx, ks.All())
					if len(taken) < places {
						tx.Put(ks.Key(fmt.Appendf(nil, "%02d", i)), nil)
					}
					return err
				})
				assert.NoError(t, err)
			})
		}
		all.Wait()
		require.Len(t, recordsOf(t, ks), places)
	})
}

func TestTransactKeepsTheExpiryOfItsOwnWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startTxNode(t)
		ks := db.create("sessions")
		for _, expiry := range []client.WriteOption{client.TTL(time.Hour), client.ExpiresAt(time.Now().Add(time.Hour))} {
			must(db.Transact(ctx, func(tx *client.Tx) error {
				key := ks.Key([]byte("s"))
				tx.Put(key, []byte("1"), expiry)
				tx.Put(key, []byte("2"), client.ExpiresAt(must(tx.Get(key)).Expires.Time()))
				for item, err := range tx.Scan(ks.All()) {
					require.NoError(t, err)
					tx.Put(key, []byte("3"), client.ExpiresAt(item.Expires.Time()))
				}
				return nil
			}))
			require.WithinDuration(t, time.Now().Add(time.Hour), must(ks.Get(ctx, []byte("s"))).Expires.Time(), time.Minute)
		}
	})
}

func TestTransactFromSeveralGoroutines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startTxNode(t)
		ks := db.create("keys", "4")
		var all [][]byte
		must(db.Transact(ctx, func(tx *client.Tx) error {
			var wg sync.WaitGroup
			all = nil
			for i := range 200 {
				key := fmt.Append(nil, i)
				all = append(all, key)
				wg.Go(func() {
					_, err := tx.Get(ks.Key(key))
					assert.ErrorIs(t, err, client.ErrNotFound)
					tx.Put(ks.Key(key), key)
				})
			}
			wg.Wait()
			return nil
		}))
		for i, item := range must(ks.GetMany(ctx, all)) {
			require.Equal(t, all[i], item.Value)
		}
	})
}
