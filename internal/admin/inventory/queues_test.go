package inventory

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// records is a keyspace in memory.
type records map[string][]byte

// scanner counts the records that it returns.
func (r records) scanner(read *int) Scanner {
	sorted := slices.Sorted(maps.Keys(r))
	return func(s Scan, visit func(client.Item) bool) error {
		i, _ := slices.BinarySearch(sorted, max(string(s.Prefix), string(s.After)+"\x00"))
		for n := 0; i < len(sorted) && strings.HasPrefix(sorted[i], string(s.Prefix)) && (s.Limit == 0 || n < s.Limit); i, n = i+1, n+1 {
			*read++
			if !visit(client.Item{Key: []byte(sorted[i]), Value: r[sorted[i]]}) {
				break
			}
		}
		return nil
	}
}

func idOf(i int) queuefmt.ID { return queuefmt.ID{byte(i >> 16), byte(i >> 8), byte(i)} }

func TestFindQueuesSkipsJobsAndOrdinaryRecords(t *testing.T) {
	r, state := records{}, queuefmt.Encode(queuefmt.State{}, nil)
	for i := range 5000 {
		id := idOf(i)
		r[string(queuefmt.KeysOf("claimed").Dead(id))] = nil
		r[string(queuefmt.KeysOf("claimed").Payload(id))] = nil
		r[string(queuefmt.KeysOf("claimed").Timer(1, id))] = nil
		r[string(queuefmt.KeysOf("never/claimed").Incoming(id))] = queuefmt.Encode(queuefmt.Incoming{ID: id}, nil)
		r[fmt.Sprint("logs/", i)], r[fmt.Sprint("users/u", i)] = nil, nil
	}
	maps.Copy(r, records{
		"claimed/opened": nil, "claimed/state": state, "zero/opened": []byte(queuefmt.Mark),
		"door/opened": nil, "shop/opened": []byte("1999"), "order/state": []byte("paid"), "a/b/state": state, "bad%/state": state, "state": state,
		"mail/in/" + idOf(1).String(): queuefmt.Encode(queuefmt.Incoming{ID: idOf(2)}, nil),
	})
	read := 0
	names, more, err := FindQueues(r.scanner(&read), nil, MaxListed)
	require.NoError(t, err)
	require.Equal(t, []queuefmt.Keys{"claimed/", "never%2Fclaimed/", "zero/"}, names)
	require.False(t, more)
	require.Less(t, read, 3000)
}

func TestFindQueuesGivesUpOnOrdinaryData(t *testing.T) {
	r, read := records{}, 0
	for i := range 20_000 {
		r[fmt.Sprint(i, "/state")] = []byte("paid")
	}
	names, more, err := FindQueues(r.scanner(&read), nil, MaxListed)
	require.NoError(t, err)
	require.Empty(t, names)
	require.True(t, more)
	require.Equal(t, patience*pageRecords, read)
}

func TestCountJobsIsBounded(t *testing.T) {
	r := records{}
	keys := queuefmt.KeysOf("q")
	read := 0
	r[string(keys.State())] = queuefmt.Encode(queuefmt.State{Head: 7, Tail: 1_000_007}, nil)
	r[string(keys.Position(7))] = queuefmt.EncodeReady(queuefmt.Job{}, 400, 900)
	for i := range 300 {
		r[string(keys.Timer(2000, idOf(i)))] = queuefmt.Encode(queuefmt.Timer{Due: 2000}, nil)
	}
	scan, budget := r.scanner(&read), new(Budget)
	j, err := CountJobs(scan, keys, 1000, budget)
	require.NoError(t, err)
	require.Equal(t, Jobs{Ready: 1_000_000, Delayed: 300, Oldest: 400, NextDue: 2000}, j)
	require.Equal(t, 302, read)

	budget.used.Store(1 << 30)
	j, err = CountJobs(scan, keys, 1000, budget)
	require.NoError(t, err)
	require.Equal(t, Jobs{Ready: 1_000_000, Delayed: 100, Partial: true, Oldest: 400, NextDue: 2000}, j)
}
