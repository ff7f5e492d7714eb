//go:build integration

package goclient

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// Each of these functions returns nil, although it has not got what it has asked for.
func TestTransactDoesNotCommitOnAMistake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startTxNode(t)
		ks := db.create("names")
		key := ks.Key([]byte("ann"))
		for name, mistake := range map[string]func(*client.Tx){
			"a second claim": func(tx *client.Tx) { tx.Put(key, []byte("2"), client.IfAbsent()) },
			"a failed get":   func(tx *client.Tx) { _, _ = tx.Get(client.Key{}) },
			"a failed scan": func(tx *client.Tx) {
				for range tx.Scan(ks.All(), client.Eventual()) {
				}
			},
		} {
			_, err := db.Transact(ctx, func(tx *client.Tx) error {
				tx.Put(key, []byte("1"), client.IfAbsent())
				mistake(tx)
				return nil
			})
			require.ErrorAs(t, err, new(*client.InvalidArgumentError), name)
		}
		_, err := ks.Get(ctx, []byte("ann"))
		require.ErrorIs(t, err, client.ErrNotFound)
	})
}

// Rule T14 also holds for the errors of reads and of arguments: a run that has seen two states may cause them.
func TestTransactRepeatsAMistakeOfATornRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ranges := numbered(client.MaxTxRanges+1, 5)
		ks, wide := n.create("a"), n.create("wide", ranges[1:]...)
		for name, mistake := range map[string]func(*client.Tx){
			"a get of no key": func(tx *client.Tx) { _, _ = tx.Get(ks.Key(must(tx.GetMany(keyIn(ks, "old")))[0].Value)) },
			"a put of no key": func(tx *client.Tx) { tx.Put(ks.Key(must(tx.GetMany(keyIn(ks, "old")))[0].Value), nil) },
			"a limit":         func(tx *client.Tx) { must(tx.GetMany(keyIn(ks, "old"))); tx.Put(keyIn(ks, "k"), make([]byte, 3<<20)) },
			"too many ranges": func(tx *client.Tx) {
				for _, name := range ranges {
					tx.Put(keyIn(wide, name), must(tx.GetMany(keyIn(ks, "old")))[0].Value)
				}
			},
			"a missing keyspace": func(tx *client.Tx) { _, _ = tx.Get(keyIn(n.Keyspace("missing"), "k")) },
		} {
			must(putAll(n.DB, ks, "old", "pointer"))
			_, err := n.Transact(ctx, func(tx *client.Tx) error {
				if string(must(tx.Get(keyIn(ks, "pointer"))).Value) == "old" {
					must(putAll(n.DB, ks, "new", "pointer"))
					mistake(tx)
				}
				return nil
			})
			require.NoError(t, err, name)
		}
	})
}

// No further run helps against these, however busy the keys are that it reads.
func TestTransactDoesNotRepeatACertainFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a")
		for want, mistake := range map[int]func(*client.Tx){
			1: func(tx *client.Tx) { tx.Put(ks.Key(nil), nil) }, // one read is never torn
			3: func(tx *client.Tx) { must(tx.GetMany(keyIn(ks, "k"))); tx.Put(keyIn(ks, "k"), make([]byte, 3<<20)) },
		} {
			runs := 0
			_, err := n.Transact(ctx, func(tx *client.Tx) error {
				runs++
				require.LessOrEqual(t, runs, want)
				must(tx.GetMany(keyIn(ks, "busy")))
				must(putAll(n.DB, ks, "", "busy"))
				mistake(tx)
				return nil
			})
			require.Error(t, err)
			require.Equal(t, want, runs)
		}
	})
}

// A function that takes a failed read for a missing record draws a conclusion that nobody may act on.
func TestTransactReturnsTheErrorOfAnIgnoredRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		key, soldOut := keyIn(n.create("a"), "k"), errors.New("sold out")
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_, err := n.Transact(ended, func(tx *client.Tx) error {
			_, _ = tx.Get(key)
			return soldOut
		})
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, soldOut)
		require.ErrorContains(t, err, "sold out")

		var own error
		_, err = n.Transact(ended, func(tx *client.Tx) error {
			own = fmt.Errorf("the stock: %w", second(tx.Get(key)))
			return own
		})
		require.Same(t, own, err)
	})
}

func TestTransactNamesTheErrorOfItsLastConflict(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a")
		soon, cancel := context.WithCancel(ctx)
		defer cancel()
		runs := 0
		_, err := n.Transact(soon, func(tx *client.Tx) error {
			runs++
			if runs == 2 {
				cancel()
			}
			if _, err := tx.GetMany(keyIn(ks, "busy")); err != nil {
				return err
			}
			must(putAll(n.DB, ks, "", "busy"))
			return second(tx.Get(keyIn(n.Keyspace("misspelt"), "k")))
		})
		require.ErrorContains(t, errorAs[*client.ConflictError](t, err), "misspelt")
		require.ErrorIs(t, err, context.Canceled)
	})
}

// conflictOnce returns a function whose first run has a conflict, and whose later runs are those of then.
func conflictOnce(n *txNode, ks *client.Keyspace, then func(*client.Tx) error) func(*client.Tx) error {
	runs := 0
	return func(tx *client.Tx) error {
		runs++
		if runs > 1 {
			return then(tx)
		}
		must(tx.GetMany(keyIn(ks, "busy")))
		must(putAll(n.DB, ks, "", "busy"))
		tx.Put(keyIn(ks, "k"), nil)
		return nil
	}
}

// lateContext has a deadline that a test sets, and a timer that never fires. A real one fires a little after the deadline.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c *lateContext) Deadline() (time.Time, bool) { return c.deadline, true }

func TestTransactBlamesConflictsOnlyIfItsTimeIsUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a")
		late := &lateContext{ctx, time.Now().Add(time.Hour)}
		own := &client.DeadlineError{Reason: "of another request"}
		_, err := n.Transact(late, conflictOnce(n, ks, func(*client.Tx) error { return own }))
		require.Same(t, own, err)

		_, err = n.Transact(late, conflictOnce(n, ks, func(tx *client.Tx) error {
			late.deadline = time.Now()
			return fmt.Errorf("the stock: %w", second(tx.Get(keyIn(ks, "k"))))
		}))
		require.ErrorContains(t, errorAs[*client.ConflictError](t, err), "the stock")
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

// Whatever ends a transaction, its message has the error of the function, and the cause of the context.
func TestTransactLosesNoError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a")
		missing := n.Keyspace("missing")
		soldOut := errors.New("sold out")
		closing := errors.New("closing")
		var tooMany []client.Key
		for _, name := range numbered(client.MaxTxReads+1, 5) {
			tooMany = append(tooMany, keyIn(ks, name))
		}
		for name, read := range map[string]func(*client.Tx) error{
			"a limit": func(tx *client.Tx) error { return second(tx.GetMany(tooMany...)) },
			"a second failure": func(tx *client.Tx) error {
				_, _ = tx.Get(keyIn(missing, "a"))
				return second(tx.Get(keyIn(missing, "b")))
			},
		} {
			_, err := n.Transact(ctx, func(tx *client.Tx) error { return fmt.Errorf("%w: %w", soldOut, read(tx)) })
			require.ErrorIs(t, err, soldOut, name)
		}

		_, err := n.Transact(ctx, func(tx *client.Tx) error {
			tx.Put(ks.Key(nil), nil)
			return soldOut
		})
		require.ErrorAs(t, err, new(*client.InvalidArgumentError))
		require.ErrorContains(t, err, "sold out")

		for _, outcome := range []error{nil, soldOut} {
			ending, cancel := context.WithCancelCause(ctx)
			_, err := n.Transact(ending, func(tx *client.Tx) error {
				must(tx.GetMany(keyIn(ks, "a"), keyIn(ks, "b")))
				tx.Put(keyIn(ks, "a"), nil)
				cancel(closing)
				return outcome
			})
			require.ErrorIs(t, err, closing)
			require.NotErrorIs(t, err, soldOut, "its reads are not checked")
			if outcome != nil {
				require.ErrorContains(t, err, "sold out")
			}
		}
	})
}

// A write with a wrong argument may be the effect of a read that has failed, so the first failure counts.
func TestTransactReturnsItsFirstFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a")
		_, err := n.Transact(ctx, func(tx *client.Tx) error {
			pointer, _ := tx.Get(keyIn(n.Keyspace("missing"), "k"))
			tx.Put(ks.Key(pointer.Value), nil)
			return nil
		})
		require.ErrorAs(t, err, new(*client.KeyspaceNotFoundError))
	})
}

// The third run that exceeds a limit ends the transaction. If it is torn, what the function has concluded still does not count.
func TestTransactOnlyQuotesATornRunOverALimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks, loss := n.create("a"), errors.New("money is missing")
		_, err := n.Transact(ctx, func(tx *client.Tx) error {
			must(tx.GetMany(keyIn(ks, "a")))
			must(putAll(n.DB, ks, "", "a", "b"))
			must(tx.GetMany(keyIn(ks, "b")))
			return errors.Join(loss, second(tx.Get(ks.Key(make([]byte, 1<<20)))))
		})
		require.ErrorAs(t, err, new(*client.LimitError))
		require.NotErrorIs(t, err, loss)
		require.ErrorContains(t, err, loss.Error())
	})
}

// A nil pointer in an error is the caller's mistake, but no reason for a panic.
func TestTransactReturnsANilPointerAsItIs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, err := startTxNode(t).Transact(ctx, func(*client.Tx) error { return (*fs.PathError)(nil) })
		require.IsType(t, (*fs.PathError)(nil), err)
	})
}
