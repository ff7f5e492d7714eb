package pipeline

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// beforePart calls a function before each part, under the lock of the fake.
type beforePart struct {
	*fake
	call func(*locuspb.Part)
}

func (b beforePart) RunPart(ctx context.Context, store ids.StoreID, req *locuspb.RunPartRequest) (*locuspb.RunPartResponse, error) {
	b.mu.Lock()
	b.call(req.Part)
	b.mu.Unlock()
	return b.fake.RunPart(ctx, store, req)
}

// TestH3AnOrderKeepsNoPiece checks the same rule directly, because a row crosses a bound only with some seeds.
func TestH3AnOrderKeepsNoPiece(t *testing.T) {
	f := newFake(t, 1, floatGroups(1, 1500))
	f.partBytes = 4 << 10
	r := f.newRun(byDeviation())
	before, err := r.Rows(t.Context())
	require.NoError(t, err)
	require.True(t, r.compact.done())
	lost := before[0].Store
	require.True(t, slices.ContainsFunc(before, func(o *locuspb.Output) bool { return o.Store != lost }), "no piece survives")
	f.kill(ids.StoreID(lost))
	r.Lost(t.Context(), ids.StoreID(lost))
	require.False(t, r.groups.done())

	after, err := r.Rows(t.Context())
	require.NoError(t, err)
	for _, old := range before {
		kept := slices.ContainsFunc(after, func(o *locuspb.Output) bool { return o.Store == old.Store && o.Id == old.Id })
		require.False(t, kept && old.Store != lost, "output %d on store %d was kept", old.Id, old.Store)
	}
}

// floatGroups returns eight records with a random float for each group.
func floatGroups(seed uint64, groups int) (records []record) {
	rng := rand.New(rand.NewPCG(seed, 7))
	for i := range 8 * groups { // long names make more pieces of groups than one reader takes
		value := fmt.Appendf(nil, `{"name":"%04d%s","x":%.2f}`, i/80*10+i%10, strings.Repeat("x", 100), 1000*rng.Float64())
		records = append(records, record{ordersLayout.Encode(fmt.Appendf(nil, "o%06d", i)), value})
	}
	return records
}

func byDeviation() *locuspb.Pipeline {
	return &locuspb.Pipeline{Source: source(ordersLayout, ""), GroupBy: []string{"name"}, Aggregates: []string{"stddev(x) as s"}, By: "s"}
}

// cutOff is a node that can't reach one store, although the coordinator reaches both.
type cutOff struct {
	fakeNode
	from ids.StoreID
}

func (c cutOff) ReadOutput(ctx context.Context, store ids.StoreID, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
	if store == c.from {
		return nil, errConnection
	}
	return c.fakeNode.ReadOutput(ctx, store, req)
}

// TestOneBrokenLink: other nodes take the pieces. If the outputs counted as lost, they would be made again, perhaps for ever.
func TestOneBrokenLink(t *testing.T) {
	s := newShop(1, 1500)
	f, whole := newFake(t, 1, s.records), newFake(t, 1, s.records)
	_, err := whole.query(byItem)
	require.NoError(t, err)
	f.workers[f.leaders[0]%fakeStores+1].node = cutOff{fakeNode{f}, f.leaders[0]}
	got, err := f.query(byItem)
	require.NoError(t, err)
	require.Equal(t, cellsOf(s.byItem()), got)
	require.Equal(t, whole.reads, f.reads, "no record is read twice")
}

// TestH3AStoreDiesInAMerge: a store with probes, rows of the side and merged rows dies after some pieces of a shuffled join.
// Ranges have split, so the records are read again in other parts. Each row must still come once, and in its place.
func TestH3AStoreDiesInAMerge(t *testing.T) {
	s := newShop(1, 1500)
	for _, q := range queries {
		if len(q.def.Joins) == 0 {
			continue
		}
		f := newFake(t, 1, s.records)
		merges := 0
		readBefore := 0
		f.broadcastBytes = 1
		f.nodes = beforePart{f, func(p *locuspb.Part) {
			if p.Stage != locuspb.Stage_STAGE_MERGE || len(p.Probes) == 0 { // a piece may have only rows of the side
				return
			}
			merges++
			if merges == 4 {
				for range 50 {
					f.split()
				}
				readBefore = f.reads
				f.kill(ids.StoreID(p.Probes[0].Store))
			}
		}}
		if q.def.Into != 0 {
			require.ElementsMatch(t, q.want(s), f.job(q.def), q.name)
		} else {
			got, err := f.query(q.def)
			require.NoError(t, err, q.name)
			require.Equal(t, q.want(s), got, q.name)
		}
		require.Positive(t, readBefore, q.name)
		require.Greater(t, f.reads, readBefore, q.name)
	}
}

// TestH3AShuffledJoinIsAdopted: a new coordinator needs neither the sources nor their sizes to use the merged rows.
func TestH3AShuffledJoinIsAdopted(t *testing.T) {
	f := newFake(t, 2, newShop(1, 1500).records)
	def := into(&locuspb.Pipeline{Source: source(ordersLayout, ""), Joins: withCustomers(false)}, "{key}/{c.key}")
	f.broadcastBytes = 1
	r := f.newRun(def)
	before, err := r.Rows(t.Context())
	require.NoError(t, err)
	for _, o := range r.joined[0].outputs {
		f.workers[ids.StoreID(o.Store)].KeepOutputs(&locuspb.KeepOutputsRequest{Run: "run", Drop: []uint64{o.Id}})
	}
	clear(f.stages)
	next := f.newRun(def)
	next.Adopt(t.Context())
	same, err := next.Rows(t.Context())
	require.NoError(t, err)
	require.Empty(t, f.stages)
	require.Len(t, same, len(before))
}

// TestH3PositionsAreMadeAnew: a store dies when all rows of a shuffled join are merged, and its records are read again in
// other parts. If the merged rows on the other stores were kept, their positions would not fit those of the new rows.
func TestH3PositionsAreMadeAnew(t *testing.T) {
	s, q := newShop(1, 600), queries[4]
	require.Equal(t, "stream", q.name)
	for victim := range ids.StoreID(fakeStores) {
		f := newFake(t, 0, s.records)
		f.broadcastBytes = 1
		r := f.newRun(q.def)
		require.NoError(t, r.complete(t.Context(), r.scan, nil))
		for range 100 {
			f.split()
		}
		f.kill(victim + 1)
		r.Lost(t.Context(), victim+1)
		to := &lines{columns: 2}
		require.NoError(t, r.Each(t.Context(), true, to))
		require.Equal(t, q.want(s), to.rows, "store %d", victim+1)
	}
}
