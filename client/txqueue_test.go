package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// queueScript is a leaseholder on which a test decides which gets have to wait, and which commits conflict.
type queueScript struct {
	*fake
	db *DB
	ks *Keyspace

	log       []string       // all requests but renewals, whose number depends on the time
	renewed   int            // the number of renewals
	queued    map[string]int // how many more gets of a key are answered with "queued"
	conflicts []string       // the keys on which the next commits conflict
	commits   []*locuspb.TransactRequest
	old       bool // the node knows neither reservations nor adds
}

func newQueueScript(t *testing.T) *queueScript {
	s := &queueScript{fake: newFake(t, 1), queued: map[string]int{}}
	s.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) { return s.answer(r), true }
	s.db = s.open()
	s.ks = s.db.Keyspace("default")
	return s
}

func (s *queueScript) answer(r *locuspb.Request) *locuspb.Response {
	layout := keys.Layout{ID: 1}
	name := func(key []byte) string { return string(key[layout.HeaderLen():]) }
	switch op := r.Op.(type) {
	case *locuspb.Request_Get:
		key, ask := name(op.Get.Key), op.Get.Reserve
		if key == "secret" {
			return refuse(api.ErrPermission)
		}
		if ask == nil || s.old {
			return nil
		}
		s.log = append(s.log, map[bool]string{false: "get ", true: "reserve "}[ask.Always]+key+map[bool]string{true: " shared"}[ask.Shared])
		g := &locuspb.GetResponse{Reserved: true}
		if s.queued[key] > 0 {
			s.queued[key]--
			g = &locuspb.GetResponse{Queued: true, WaitedUs: ask.WaitMs * 1000}
		}
		return &locuspb.Response{Result: &locuspb.Response_Get{Get: g}}
	case *locuspb.Request_Reservation:
		if op.Reservation.Action == locuspb.ReservationRequest_RENEW {
			s.renewed++
		} else if line := fmt.Sprint(op.Reservation.Action, convert(op.Reservation.Keys, name)); op.Reservation.Action ==
			locuspb.ReservationRequest_RELEASE || !slices.Contains(s.log, line) {
			s.log = append(s.log, line)
		}
		return &locuspb.Response{Result: &locuspb.Response_Reservation{Reservation: &locuspb.ReservationResponse{}}}
	case *locuspb.Request_Transact, *locuspb.Request_Procedure:
		if s.old && r.GetProcedure() != nil {
			return refuse(&api.InvalidArgumentError{Reason: api.NoOperation})
		}
		s.log, s.commits = append(s.log, "commit"), append(s.commits, r.GetTransact())
		if len(s.conflicts) > 0 {
			key := s.conflicts[0]
			s.conflicts = s.conflicts[1:]
			return refuse(&api.ConflictError{Key: layout.Encode([]byte(key))})
		}
		return &locuspb.Response{Result: &locuspb.Response_Write{Write: &locuspb.WriteResponse{}}}
	case *locuspb.Request_TransactAdds:
		return refuse(&api.InvalidArgumentError{Reason: api.NoOperation})
	}
	return nil
}

func (s *queueScript) key(name string) Key { return s.ks.Key([]byte(name)) }

func (s *queueScript) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// expect checks the requests since its last call.
func (s *queueScript) expect(want ...string) {
	s.t.Helper()
	_, err := s.ks.Get(s.t.Context(), []byte("none")) // follows the releases on their stream
	require.ErrorIs(s.t, err, ErrNotFound)
	s.locked(func() {
		require.Equal(s.t, want, s.log)
		s.log = nil
	})
}

func (s *queueScript) commit(f func(*Tx)) {
	_, err := s.db.Transact(s.t.Context(), func(tx *Tx) error { f(tx); return nil })
	require.NoError(s.t, err)
}

func TestTransactReservesTheKeysOfItsConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		s.locked(func() { s.conflicts = []string{"a", "b", "b"} })
		s.commit(func(tx *Tx) {
			_, _ = tx.Get(s.key("a"))
			_, _ = tx.GetMany(s.key("b"), s.key("c"))
			tx.Put(s.key("b"), nil)
		})
		s.expect(
			"get a", "get b", "get c", "commit", "RELEASE [a b c]",
			"reserve a shared", "get b", "get c", "commit", "RELEASE [a b c]",
			"reserve a shared", "reserve b", "get c", "commit", "RELEASE [a b c]",
			"reserve a shared", "reserve b", "reserve c", "commit")
		for i, c := range s.commits {
			first := s.commits[0].Txn
			require.Equal(t, []any{first.Id, first.Age, uint32(i + 1)}, []any{c.Txn.Id, c.Txn.Age, c.Txn.Run})
		}
		require.EqualValues(t, 3, s.db.Stats().Conflicts)
	})
}

func TestTransactLearnsWhichReadsCanShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		s.db.contention.waits.Add(1)
		for _, written := range []string{"other", "a", "a"} {
			s.commit(func(tx *Tx) {
				_, _ = tx.Get(s.key("a"))
				tx.Put(s.key(written), nil)
			})
		}
		s.expect("get a", "commit", "get a shared", "commit", "get a", "commit")
	})
}

func TestGetManyKeepsTheOrderOfKeyspaces(t *testing.T) {
	key := func(id ids.KeyspaceID, k string) []byte { return keys.Layout{ID: id}.Encode([]byte(k)) }
	global := [][]byte{key(2, "b"), key(1, "a"), key(2, "a")}
	sortForQueues(global)
	require.Equal(t, [][]byte{key(2, "a"), key(2, "b"), key(1, "a")}, global)
}

func TestGetManyQueuesInKeyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		s.locked(func() { s.queued["b"] = 2 })
		s.commit(func(tx *Tx) {
			_, _ = tx.GetMany(s.key("c"), s.key("b"), s.key("a"))
			tx.Put(s.key("a"), nil)
		})
		s.expect("get a", "get b", "get c", "RELEASE [c]", "get b", "YIELD [a]", "get b", "get c", "commit")
		require.Positive(t, s.renewed, "the end of the wait ends the yielding")
		require.EqualValues(t, 1, s.db.Stats().Waits)
		require.Equal(t, yieldAfter, s.db.Stats().WaitTime)
	})
}

func TestConsumersOfAQueueReserveItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		s.locked(func() { s.conflicts = []string{"q/1"} })
		for range 2 {
			s.commit(func(tx *Tx) {
				for range tx.Scan(s.ks.Prefix([]byte("q/"))) {
				}
				tx.Delete(s.key("q/1"))
			})
		}
		s.expect("commit", "reserve q/", "reserve q/1", "commit", "RELEASE [q/ q/1]", "reserve q/", "commit", "RELEASE [q/]")
	})
}

func TestReservationsLastAsLongAsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		for _, end := range []func() error{
			func() error { return errors.New("refused") },
			func() error { panic("broken") },
			func() error {
				require.Eventually(t, func() (ok bool) { s.locked(func() { ok = s.renewed >= 2 }); return ok }, time.Minute, time.Millisecond)
				return nil
			},
		} {
			func() {
				defer func() { _ = recover() }()
				_, _ = s.db.Transact(t.Context(), func(tx *Tx) error {
					_, _ = tx.GetForUpdate(s.key("a"))
					return end()
				})
			}()
			s.expect("reserve a", "RELEASE [a]")
		}
	})
}

func TestCancelReleasesReservationsWhileTheFunctionRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := s.db.Transact(ctx, func(tx *Tx) error {
			_, _ = tx.GetForUpdate(s.key("a"))
			cancel()
			require.Eventually(t, func() (ok bool) { s.locked(func() { ok = len(s.log) > 1 }); return ok }, time.Minute, time.Millisecond)
			tx.Put(s.key("a"), nil)
			return nil
		})
		require.ErrorIs(t, err, context.Canceled)
		s.expect("reserve a", "RELEASE [a]")
	})
}

// movableDeadline is a context whose deadline a test moves.
type movableDeadline struct {
	context.Context
	at time.Time
}

func (c *movableDeadline) Deadline() (time.Time, bool) { return c.at, true }

// A commit that is sent at the deadline would make contention look like an outage with an unknown outcome.
func TestTransactSendsNoLateCommitAfterAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		s.locked(func() { s.queued["a"] = 1 })
		ctx := &movableDeadline{t.Context(), time.Now().Add(time.Hour)}
		_, err := s.db.Transact(ctx, func(tx *Tx) error {
			_, _ = tx.Get(s.key("a"))
			tx.Put(s.key("a"), nil)
			ctx.at = time.Now().Add(maxCommitTime / 2)
			return nil
		})
		require.Equal(t, &ConflictError{Keyspace: "default", Key: []byte("a"), Cause: &DeadlineError{Reason: tooLateToCommit}}, err)
		s.expect("get a", "get a", "RELEASE [a]")
	})
}

func TestErrorsOfTxGetNameTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		_, err := s.db.Transact(t.Context(), func(tx *Tx) error {
			_, err := tx.GetMany(s.key("a"), s.key("secret"), s.key("z"))
			return err
		})
		require.ErrorIs(t, err, ErrPermission)
		require.ErrorContains(t, err, `key "secret" of keyspace "default"`)

		_, err = s.db.Transact(t.Context(), func(tx *Tx) error {
			_, err := tx.Get(s.key("a"))
			return err
		})
		require.Same(t, ErrNotFound, err, "programs may compare it with ==")
	})
}

func TestTransactOnAnOlderNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		s.locked(func() { s.old = true })
		_, err := s.ks.Put(t.Context(), []byte("n"), []byte("40"))
		require.NoError(t, err)
		s.commit(func(tx *Tx) {
			_, _ = tx.GetForUpdate(s.key("a"))
			tx.Add(s.key("n"), 2)
		})
		s.expect("commit")
		require.Equal(t, "42", string(s.commits[0].Mutations[0].Value))
		require.Len(t, s.commits[0].Reads, 2)

		_, err = NewFunc[int, int]("p").Call(t.Context(), s.ks.Home([]byte("a")), 0)
		require.ErrorContains(t, err, "does not support procedures")
	})
}

func TestTransactOnANodeBypassesTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		local := &rawclient.Local{Store: 1, Clock: func() uint64 { return 0 }}
		local.Open = func(
			ctx context.Context, _ string, deliver func(*locuspb.Response),
		) (context.Context, rawclient.Send, error) {
			return ctx, func(req *locuspb.Request, _ rawclient.Caller) bool {
				var resp *locuspb.Response
				s.locked(func() { resp, _ = s.serve(1, req) })
				resp.Id = req.Id
				deliver(resp)
				return true
			}, nil
		}
		o := s.db.o
		rawclient.Of(new(DB)).SetLocal(&o, local)
		db, err := Open(simnet.Context(t), o)
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close()) }()
		s.db, s.ks = db, db.Keyspace("default")
		s.commit(func(tx *Tx) {
			_, _ = tx.Get(s.key("a"))
			tx.Put(s.key("a"), nil)
		})
		s.expect("get a", "commit")
		s.locked(func() { require.Zero(t, s.frames) })
	})
}

func TestProcedureCallErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		s.locked(func() { s.conflicts = []string{"busy"} })
		p, home := NewFunc[int, int]("p"), s.ks.Home([]byte("a"))
		_, err := p.Call(t.Context(), home, 0)
		require.ErrorAs(t, err, new(*ConflictError))
		require.ErrorContains(t, err, `key "busy" of keyspace "default"`)

		for _, target := range []Target{Home{}, (*Home)(nil), s.ks.Home(nil)} {
			_, err = p.Call(t.Context(), target, 0)
			require.ErrorAs(t, err, new(*InvalidArgumentError))
		}
		_, err = p.Later(t.Context(), &home, 0, DryRun())
		require.ErrorAs(t, err, new(*InvalidArgumentError))
	})
}
