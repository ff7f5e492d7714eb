package footprint

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// In these tests keys are single bytes, and each range has as many of them.
const perRange = 2

func rangeOf(key []byte) keys.Span {
	start := key[0] - key[0]%perRange
	return keys.Span{Start: []byte{start}, End: []byte{start + perRange}}
}

func rangeEnd(key []byte) []byte { return rangeOf(key).End }

// Each part lies in one range. Together they read what the transaction has read, and make the last write to each key once.
func TestPartsMakeUpTheTransaction(t *testing.T) {
	const all = 24
	rng := rand.New(rand.NewPCG(1, 1))
	for range 3000 {
		req := &locuspb.TransactRequest{}
		var reads, gotReads [all]bool
		var writes, gotWrites [all]*locuspb.Mutation
		for range 1 + rng.IntN(8) {
			k := byte(rng.IntN(all - 6))
			switch rng.IntN(3) {
			case 0:
				writes[k] = &locuspb.Mutation{Key: []byte{k}}
				req.Mutations = append(req.Mutations, writes[k])
			case 1:
				req.Conditions, reads[k] = append(req.Conditions, &locuspb.Condition{Key: []byte{k}}), true
			default:
				end := k + 1 + byte(rng.IntN(6))
				req.Reads = append(req.Reads, &locuspb.Read{Key: []byte{k}, End: []byte{end}})
				for ; k < end; k++ {
					reads[k] = true
				}
			}
		}
		anchor := rangeOf([]byte{byte(rng.IntN(all))})
		own, others, err := Divide(req, anchor, rangeEnd)
		require.NoError(t, err)
		for i, p := range append(others, own) {
			claim := p.Claim()
			if i == len(others) && claim.Empty() {
				continue
			}
			in := rangeOf(claim.Span().Start)
			require.True(t, in.ContainsSpan(claim.Span()))
			require.Equal(t, i == len(others), in.Equal(anchor))
			for _, m := range p.Mutations {
				require.Nil(t, gotWrites[m.Key[0]])
				gotWrites[m.Key[0]] = m
			}
			for k := range all {
				gotReads[k] = gotReads[k] || claim.Reading([]byte{byte(k)})
			}
		}
		for k := range all {
			require.Same(t, writes[k], gotWrites[k])
			require.True(t, reads[k] == gotReads[k] || writes[k] != nil)
		}
	}
}

func TestLargeWritesGetPartsOfTheirOwn(t *testing.T) {
	value := make([]byte, maxPartBytes/2)
	req := &locuspb.TransactRequest{Mutations: []*locuspb.Mutation{{Key: []byte{2}, Value: value}, {Key: []byte{3}, Value: value}}}
	_, others, err := Divide(req, rangeOf([]byte{0}), rangeEnd)
	require.NoError(t, err)
	require.Len(t, others, 2)
}

func TestTooManyRanges(t *testing.T) {
	read := func(ranges int) error {
		req := &locuspb.TransactRequest{Reads: []*locuspb.Read{{Key: []byte{0}, End: []byte{byte(ranges * perRange)}}}}
		_, _, err := Divide(req, rangeOf([]byte{0}), rangeEnd)
		return err
	}
	require.NoError(t, read(api.MaxTransactionRanges))
	require.ErrorAs(t, read(api.MaxTransactionRanges+1), new(*api.LimitError))
}
