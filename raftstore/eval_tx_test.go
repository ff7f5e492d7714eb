package raftstore

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
)

// A call reads its own writes, however many they are and whether or not it scans. The next call of the same batch reads
// them if the call has succeeded, and none of them if it has failed.
func TestCallsReadTheirOwnWrites(t *testing.T) {
	c, rng := newTestCluster(t, 1, withParts), rand.New(rand.NewPCG(1, 2))
	stored := map[string]string{}
	c.eval = func(_ *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		own := maps.Clone(stored)
		for range rng.IntN(5 * fewWrites) {
			k, v := key(fmt.Sprint("k", rng.IntN(6))), fmt.Sprint(rng.Int())
			switch n := rng.IntN(40); {
			case n == 0:
				scanned := map[string]string{}
				require.NoError(t, tx.Scan(keys.PrefixSpan(key("k")), 0, func(batch []byte) bool {
					for r := packed.NewReader(batch); r.Next(); {
						scanned[string(r.Key())] = string(r.Value())
					}
					return true
				}))
				require.Equal(t, own, scanned)
			case n < 6:
				if err := tx.Delete(k); err != nil {
					return nil, err // an earlier call has written the key, so this one runs again (rule A5)
				}
				delete(own, string(k))
			case n < 20:
				if err := tx.Put(k, []byte(v), 0); err != nil {
					return nil, err
				}
				own[string(k)] = v
			default:
				got, found, err := tx.Get(k)
				require.NoError(t, err)
				want, exists := own[string(k)]
				require.Equal(t, exists, found)
				require.Equal(t, want, string(got))
				clear(got) // the value is the caller's
			}
		}
		if rng.IntN(3) == 0 {
			return nil, errors.New("no")
		}
		stored = own
		return &locuspb.CallResponse{}, nil
	}
	for range 100 {
		var sent []*pending
		for range 3 {
			sent = append(sent, c.leaseholder(testRange).send(testRange, call("f", "k0", "")))
		}
		c.settle()
		for _, p := range sent {
			require.True(t, p.answered())
			require.NotEqual(t, api.CodeRetry, api.CodeOf(p.err()))
		}
	}
	require.NotEmpty(t, stored)
}
