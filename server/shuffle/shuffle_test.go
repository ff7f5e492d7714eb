package shuffle

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

type row struct{ key, value string }

func compareRows(a, b row) int {
	return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.value, b.value))
}

func openStore(t testing.TB, change ...func(*Options)) *Store {
	o := Options{Dir: t.TempDir(), Parts: 1, Kept: 100 << 10, SortBytes: 32 << 10, Disk: func() (uint64, uint64, error) { return 1 << 40, 0, nil }}
	for _, f := range change {
		f(&o)
	}
	s, err := Open(o)
	require.NoError(t, err)
	return s
}

func (s *Store) sorted(ctx context.Context, rows []row, limit uint64) (*locuspb.Output, error) {
	sorter := s.NewSorter(limit)
	defer sorter.Close()
	for _, r := range rows {
		if err := sorter.Add([]byte(r.key), []byte(r.value)); err != nil {
			return nil, err
		}
	}
	return sorter.Finish(ctx, "run", &locuspb.Output{})
}

func (s *Store) merged(ctx context.Context, span keys.Span, outputs ...*locuspb.Output) (rows []row, err error) {
	fetch := func(_ context.Context, _ ids.StoreID, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
		return s.Read(req), nil
	}
	err = s.Merge(ctx, Inputs{"run", outputs, fetch}, span, func(key, value []byte) (bool, error) {
		rows = append(rows, row{string(key), string(value)})
		return true, nil
	})
	return rows, err
}

func (s *Store) requireEmpty(t *testing.T) {
	files, _ := os.ReadDir(s.o.Dir) // it may not exist
	require.Equal(t, []int64{0, 0, 0}, []int64{s.Stats().Memory, s.Stats().Disk, int64(len(files))})
}

// randomRows has keys that are empty, equal, the beginning of others, or longer than the bounds of outputs.
func randomRows(rng *rand.Rand, n int) (rows []row) {
	prefix := strings.Repeat("p", []int{0, 5, boundBytes - 2, 2 * boundBytes}[rng.IntN(4)])
	for range n {
		key := []byte(prefix)
		for range rng.IntN(12) {
			key = append(key, []byte{0, 1, 'a', 0xff}[rng.IntN(4)])
		}
		rows = append(rows, row{string(key), strings.Repeat(fmt.Sprint(rng.IntN(3)), rng.IntN(60))})
	}
	return rows
}

// TestPiecesHaveAllRowsInOrder sorts rows into few or many outputs, cuts them into pieces, and compares these with a plain sort.
func TestPiecesHaveAllRowsInOrder(t *testing.T) {
	for seed := range uint64(24) {
		s, rng := openStore(t), rand.New(rand.NewPCG(seed, 0))
		all := randomRows(rng, 6000)
		if seed%4 == 3 {
			slices.SortFunc(all, compareRows)
		}
		var outputs []*locuspb.Output
		for part := range slices.Chunk(all, []int{6000, 700, 40}[seed%3]) {
			o, err := s.sorted(t.Context(), part, 0)
			require.NoError(t, err)
			outputs = append(outputs, o)
		}
		var got []row
		for _, piece := range Cut(outputs, keys.Span{}, 50<<10) {
			rows, err := s.merged(t.Context(), piece, outputs...)
			require.NoError(t, err)
			got = append(got, rows...)
		}
		require.True(t, slices.Equal(slices.SortedFunc(slices.Values(all), compareRows), got), "seed %d", seed)
		if seed%4 != 3 {
			require.Equal(t, len(outputs) <= mostLanes, Few(outputs), "seed %d", seed)
		}
		s.Keep(&locuspb.KeepOutputsRequest{Run: "run", End: true})
		s.requireEmpty(t)
	}
}

func TestLimitKeepsTheFirstRows(t *testing.T) {
	for seed, limit := range []int{1, 7, 300, 2000, 5999, 7000, 1, 300} {
		s, all := openStore(t), randomRows(rand.New(rand.NewPCG(uint64(seed), 1)), 6000)
		want := slices.SortedFunc(slices.Values(all), compareRows)
		if seed >= 6 { // each row is better than all before it
			all = slices.Clone(want)
			slices.Reverse(all)
		}
		o, err := s.sorted(t.Context(), all, uint64(limit))
		require.NoError(t, err)
		got, err := s.merged(t.Context(), keys.Span{}, o)
		require.NoError(t, err)
		require.True(t, slices.Equal(want[:min(limit, len(want))], got), "limit %d", limit)
		require.EqualValues(t, len(all), o.Offered)
	}
}

func evenRows(n int) (rows []row) {
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(n) {
		rows = append(rows, row{fmt.Sprintf("%08d", i), strings.Repeat("v", 90)})
	}
	return rows
}

func TestPiecesAreAlike(t *testing.T) {
	s := openStore(t, func(o *Options) { o.SortBytes = 0 })
	var outputs []*locuspb.Output
	for part := range slices.Chunk(evenRows(80_000), 20_000) {
		o, err := s.sorted(t.Context(), part, 0)
		require.NoError(t, err)
		outputs = append(outputs, o)
	}
	pieces := Cut(outputs, keys.Span{}, 1_990_000)
	require.Len(t, pieces, 4)
	for _, piece := range pieces {
		rows, err := s.merged(t.Context(), piece, outputs...)
		require.NoError(t, err)
		require.InEpsilon(t, 20_000, len(rows), 0.25)
	}
}

// TestH4DiskIsBounded: the files of a user take a quarter of the free space, or its share of what is above the least. A part
// that fails leaves nothing.
func TestH4DiskIsBounded(t *testing.T) {
	for _, c := range []struct{ free, least, limit int64 }{{2 << 20, 0, 512 << 10}, {100 << 20, 100<<20 - 300<<10, 216_000}, {1 << 20, 2 << 20, 0}} {
		var s *Store
		s = openStore(t, func(o *Options) {
			o.Disk = func() (uint64, uint64, error) { return uint64(c.free - s.Stats().Disk), uint64(c.least), nil }
		})
		_, err := s.sorted(t.Context(), evenRows(10_000), 0)
		var limit *api.LimitError
		require.ErrorAs(t, err, &limit)
		require.Equal(t, c.limit, limit.Limit)
		s.requireEmpty(t)
		_, err = s.sorted(t.Context(), evenRows(100), 0)
		require.NoError(t, err, "what fits into memory needs no disk")
	}
	_, err := openStore(t).sorted(t.Context(), []row{{"k", strings.Repeat("v", MaxRow)}}, 0)
	require.ErrorAs(t, err, new(*api.LimitError))
}

// Rule U24: a pipeline that has taken all the disk space of its user leaves some for the pipelines of others.
func TestU24UsersShareTheDisk(t *testing.T) {
	var s *Store
	s = openStore(t, func(o *Options) {
		o.Kept, o.Disk = 0, func() (uint64, uint64, error) { return uint64(4<<20 - s.Stats().Disk), 0, nil }
	})
	var err error
	for err == nil {
		_, err = s.For("greedy").sorted(t.Context(), evenRows(500), 0)
	}
	require.ErrorAs(t, err, new(*api.LimitError))
	_, err = s.For("other").sorted(t.Context(), evenRows(500), 0)
	require.NoError(t, err)
}

func TestH4AMergerGivesItsSpaceBackOnce(t *testing.T) {
	s := openStore(t)
	in := Inputs{"run", nil, func(_ context.Context, _ ids.StoreID, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
		return s.Read(req), nil
	}}
	for range 3 {
		o, err := s.sorted(t.Context(), evenRows(10), 0)
		require.NoError(t, err)
		in.Outputs = append(in.Outputs, o)
	}
	before := s.Stats().Memory
	m, err := s.NewMerger(t.Context(), in, keys.Span{}, blockBytes)
	require.NoError(t, err)
	require.Greater(t, s.Stats().Memory, before, "the merger has written no run")
	m.Close()
	m.Close()
	require.Equal(t, before, s.Stats().Memory)
}

func TestH4APartWaitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t)
		release, err := s.Reserve(t.Context())
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err = s.Reserve(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		release()
		_, err = s.Reserve(t.Context())
		require.NoError(t, err)
	})
}

// TestDamageIsLoss: a file that is changed, cut off or gone never yields wrong or too few rows.
func TestDamageIsLoss(t *testing.T) {
	for name, damage := range map[string]func(path string, data []byte) error{
		"changed": func(path string, data []byte) error {
			return os.WriteFile(path, bytes.Replace(data, []byte("vv"), []byte("vw"), 1), 0o600)
		},
		"cut off": func(path string, data []byte) error { return os.Truncate(path, int64(len(data)-1)) },
		"gone":    func(path string, _ []byte) error { return os.Remove(path) },
	} {
		s := openStore(t)
		o, err := s.sorted(t.Context(), evenRows(5000), 0)
		require.NoError(t, err)
		paths, _ := filepath.Glob(filepath.Join(s.o.Dir, "*"))
		require.Len(t, paths, 1)
		data, err := os.ReadFile(paths[0])
		require.NoError(t, err)
		require.NoError(t, damage(paths[0], data))
		_, err = s.merged(t.Context(), keys.Span{}, o)
		require.ErrorAs(t, err, new(*LostError), name)
		s.requireEmpty(t)
	}
}

// TestOrphansAreDeleted: outputs end when their coordinator is not heard any more, and with their process.
func TestOrphansAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t)
		o, err := s.sorted(t.Context(), evenRows(5000), 0)
		require.NoError(t, err)
		for _, heard := range []bool{true, true, false} {
			time.Sleep(Orphaned + time.Second)
			if heard {
				require.Len(t, s.Keep(&locuspb.KeepOutputsRequest{Run: "run", List: true}).Outputs, 1)
			}
			s.Expire(time.Now().Add(-Orphaned))
			_, err = s.merged(t.Context(), keys.Span{}, o)
			require.Equal(t, heard, err == nil)
		}
		s.requireEmpty(t)

		_, err = s.sorted(t.Context(), evenRows(5000), 0)
		require.NoError(t, err)
		openStore(t, func(o *Options) { o.Dir = s.o.Dir }).requireEmpty(t)
	})
}

func FuzzRead(f *testing.F) {
	s := openStore(f, func(o *Options) { o.Kept = 1 << 20 })
	o, err := s.sorted(f.Context(), evenRows(2000), 0)
	require.NoError(f, err)
	f.Add(uint64(1<<32|3), uint64(10), []byte("0000"))
	f.Add(uint64(7), uint64(1<<63), []byte{0xff, 0xff})
	f.Fuzz(func(_ *testing.T, position, most uint64, start []byte) {
		s.Read(&locuspb.ReadOutputRequest{Run: "run", Id: o.Id, Position: position, MaxBytes: most, Span: &locuspb.Span{Start: start}})
		cutRow(start)
	})
}
