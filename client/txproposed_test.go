package client

import (
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// proposalScript is a leaseholder on which the key "a" is 7. It hands a proposed record to the first gets that accept one.
type proposalScript struct {
	*queueScript
	applied   Timestamp
	proposals []*locuspb.GetResponse
	refusal   error // of the next commit
	gets      []*locuspb.Reserve
	options   rawclient.TxOptions
}

func newProposalScript(t *testing.T, proposed ...string) *proposalScript {
	s := &proposalScript{queueScript: newQueueScript(t)}
	var err error
	s.applied, err = s.ks.Put(t.Context(), []byte("a"), []byte("7"))
	require.NoError(t, err)
	s.locked(func() {
		for _, value := range proposed {
			s.proposals = append(s.proposals, &locuspb.GetResponse{
				Found: true, Value: []byte(value), Timestamp: uint64(s.applied), Reserved: true, Digest: []byte("digest"),
			})
		}
		s.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) { return s.answer(r), true }
	})
	return s
}

func (s *proposalScript) answer(r *locuspb.Request) (resp *locuspb.Response) {
	switch get := r.GetGet(); {
	case r.GetTransact() != nil && s.refusal != nil:
		resp, s.refusal = refuse(s.refusal), nil
		return resp
	case get.GetReserve() == nil || string(get.Key[keys.Layout{ID: 1}.HeaderLen():]) == "secret":
		return s.queueScript.answer(r)
	default:
		s.gets = append(s.gets, get.Reserve)
		if get.Reserve.Proposed == locuspb.Reserve_READ && len(s.proposals) > 0 {
			resp, s.proposals = &locuspb.Response{Result: &locuspb.Response_Get{Get: s.proposals[0]}}, s.proposals[1:]
		}
		return resp
	}
}

// run returns the values of "a" that the runs of a transaction have read, and its error. end concludes a run that has not read 7.
func (s *proposalScript) run(ctx context.Context, end func(*Tx) error) (seen []string, err error) {
	_, err = rawclient.Of(s.db).Transact(ctx, s.options, func(tx *Tx) error {
		item, err := tx.GetForUpdate(s.key("a"))
		seen = append(seen, string(item.Value))
		if err != nil || string(item.Value) == "7" {
			return err
		}
		return end(tx)
	})
	return seen, err
}

func (s *proposalScript) put(tx *Tx) error {
	tx.Put(s.key("b"), nil)
	return nil
}

func TestT30ACommitHasTheDigest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newProposalScript(t, "15")
		s.locked(func() { s.proposals[0].Timestamp++ })
		_, err := s.run(t.Context(), func(tx *Tx) error {
			require.Equal(t, uint64(s.applied), uint64(s.db.Token()), "the token has advanced to a write that may be lost")
			_, _ = tx.Get(s.key("c"))
			return s.put(tx)
		})
		require.NoError(t, err)
		read := s.commits[0].Reads[0]
		require.Equal(t, []any{"digest", uint64(math.MaxUint64)}, []any{string(read.Digest), read.Timestamp})
		require.Equal(t, []bool{false, true}, convert(s.gets, (*locuspb.Reserve).GetIfWritten))
	})
}

// An older node takes every proposed read for a conflict.
func TestT30ATransactionStopsReadingProposedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newProposalScript(t, "1", "2", "3")
		s.locked(func() { s.conflicts = []string{"a", "a", "a"} })
		seen, err := s.run(t.Context(), s.put)
		require.NoError(t, err)
		require.Equal(t, []string{"1", "2", "7"}, seen)
	})
}

// The lost write has the timestamp of the committed one.
func TestT31NoOutcomeRestsOnALostWrite(t *testing.T) {
	refused := func(err error) func(*proposalScript, *Tx) error {
		return func(s *proposalScript, tx *Tx) error {
			s.locked(func() { s.refusal = err })
			return s.put(tx)
		}
	}
	for name, end := range map[string]func(*proposalScript, *Tx) error{
		"a lone read":        func(*proposalScript, *Tx) error { return nil },
		"two reads":          func(s *proposalScript, tx *Tx) error { _, err := tx.GetMany(s.key("b")); return err },
		"an error":           func(*proposalScript, *Tx) error { return errors.New("not enough money") },
		"an invalid key":     func(s *proposalScript, tx *Tx) error { tx.Put(s.key(""), nil); return nil },
		"a forbidden read":   func(s *proposalScript, tx *Tx) error { _, err := tx.Get(s.key("secret")); return err },
		"a forbidden commit": refused(api.ErrPermission),
		"an invalid commit":  refused(&api.InvalidArgumentError{Reason: "a key is malformed"}),
		"a failed condition": refused(&api.ConditionError{Key: keys.Layout{ID: 1}.Encode([]byte("b"))}),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newProposalScript(t, "15")
				seen, err := s.run(t.Context(), func(tx *Tx) error { return end(s, tx) })
				require.NoError(t, err)
				require.Equal(t, []string{"15", "7"}, seen)
			})
		})
	}
}

func TestT31AnAppliedWriteCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newProposalScript(t, "7", "7")
		runs := 0
		at, err := s.db.Transact(t.Context(), func(tx *Tx) error {
			runs++
			_, err := tx.GetForUpdate(s.key("a"))
			return err
		})
		require.NoError(t, err)
		require.Equal(t, 1, runs)
		require.GreaterOrEqual(t, at, s.applied)

		s.commit(func(tx *Tx) {
			_, _ = tx.GetForUpdate(s.key("a"))
			for range tx.Scan(s.ks.All()) {
				require.Equal(t, locuspb.Reserve_CONFIRM, s.gets[len(s.gets)-1].Proposed, "the scan would miss the predecessor's writes")
			}
			_ = s.put(tx)
		})
		require.Empty(t, s.commits[0].Reads[0].Digest)
	})
}

func TestT31ARunThatMayHaveCommittedIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newProposalScript(t, "15")
		s.options = rawclient.TxOptions{Commit: func(context.Context, *locuspb.TransactRequest) (*locuspb.Response, error) {
			return nil, &AmbiguousError{Cause: ErrPermission}
		}}
		seen, err := s.run(t.Context(), s.put)
		require.ErrorAs(t, err, new(*AmbiguousError))
		require.Equal(t, []string{"15"}, seen)
	})
}

func TestTransactChoosesTheAnchor(t *testing.T) {
	// The leaseholder reserves "warm" and "hot" of its own accord.
	turns := map[string]*locuspb.GetResponse{"warm": {Reserved: true}, "hot": {Reserved: true, WaitedUs: 5}}
	for _, c := range []struct{ steps, conflict, anchor string }{
		{"get a, get b, put b, put a", "", "b"},
		{"put a, add b, add c", "", "b"},
		{"put a, add c, add b", "", "b"},
		{"put a, add b, get b", "", "a"},
		{"get hot, put hot, add b", "", "b"},
		{"get warm, put a, put warm", "", "warm"},
		{"get warm, get hot, put a, put warm, put hot", "", "hot"},
		{"get hot, put a, put b", "", "a"},
		{"reserve b, put a, put b", "", "a"},
		{"put a, put b", "b", "b"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newQueueScript(t)
			var last *locuspb.TransactRequest
			s.locked(func() {
				s.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
					if r.GetGet() == nil {
						return s.answer(r), true
					}
					g := turns[string(r.GetGet().Key[keys.Layout{ID: 1}.HeaderLen():])]
					if g == nil {
						g = &locuspb.GetResponse{Reserved: r.GetGet().Reserve.Always}
					}
					return &locuspb.Response{Result: &locuspb.Response_Get{Get: g}}, true
				}
			})
			o := rawclient.TxOptions{Commit: func(_ context.Context, r *locuspb.TransactRequest) (*locuspb.Response, error) {
				last = r
				if c.conflict != "" && r.Txn.Run == 1 {
					return nil, &api.ConflictError{Key: keys.Layout{ID: 1}.Encode([]byte(c.conflict))}
				}
				return &locuspb.Response{}, nil
			}}
			_, err := rawclient.Of(s.db).Transact(t.Context(), o, func(tx *Tx) error {
				for step := range strings.SplitSeq(c.steps, ", ") {
					switch op, name, _ := strings.Cut(step, " "); op {
					case "get":
						_, _ = tx.Get(s.key(name))
					case "reserve":
						_, _ = tx.GetForUpdate(s.key(name))
					case "put":
						tx.Put(s.key(name), nil)
					case "add":
						tx.Add(s.key(name), 1)
					}
				}
				return nil
			})
			require.NoError(t, err)
			if len(last.Adds) == 0 {
				require.Empty(t, last.Anchor, "a node before cluster version 8 would route by the first mutation")
			}
			require.Equal(t, keys.Layout{ID: 1}.Encode([]byte(c.anchor)), message.Anchor(last), c.steps)
		})
	}
}

// Transactions that write the same busy keys agree on the anchor, whatever their order and client.
func TestBlindWritesAgreeOnTheAnchor(t *testing.T) {
	for _, c := range []struct{ keys, anchor string }{ // "?" is another key each time
		{"a b", "a"}, {"b a", "a"}, {"c b a", "a"}, {"? z", "z"}, {"z ?", "z"}, {"z ? y", "y"},
	} {
		for _, adds := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				s := newQueueScript(t)
				var anchor []byte
				o := rawclient.TxOptions{Commit: func(_ context.Context, r *locuspb.TransactRequest) (*locuspb.Response, error) {
					anchor = message.Anchor(r)
					return &locuspb.Response{}, nil
				}}
				for i := range 1500 { // the counts are halved meanwhile
					_, err := rawclient.Of(s.db).Transact(t.Context(), o, func(tx *Tx) error {
						for name := range strings.FieldsSeq(strings.Replace(c.keys, "?", strconv.Itoa(i), 1)) {
							if adds {
								tx.Add(s.key(name), 1)
							} else {
								tx.Put(s.key(name), nil)
							}
						}
						return nil
					})
					require.NoError(t, err)
					if i >= 3 {
						require.Equal(t, keys.Layout{ID: 1}.Encode([]byte(c.anchor)), anchor, "%v, adds: %v", c, adds)
					}
				}
			})
		}
	}
}

// A second read of "b" would keep the queue of "a" waiting for a round trip.
func TestGetManyKeepsWhatNeedsNoReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newQueueScript(t)
		s.locked(func() {
			s.queued["a"] = 1
			s.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
				resp := s.answer(r)
				if get := resp.GetGet(); get != nil && s.log[len(s.log)-1] == "get b" {
					get.Reserved = false
				}
				return resp, true
			}
		})
		s.commit(func(tx *Tx) {
			_, _ = tx.GetMany(s.key("a"), s.key("b"), s.key("c"), s.key("d"))
			tx.Put(s.key("a"), nil)
		})
		s.expect("get a", "get b", "get c", "get d", "RELEASE [c d]", "get a", "get c", "get d", "commit")
	})
}
