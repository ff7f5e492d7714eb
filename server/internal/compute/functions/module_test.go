package functions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/server/clustermap"
)

// activeVersions lists the active versions, such as "a@1 b@1 ".
func activeVersions(t *testing.T, c *Catalog, term *locuspb.Condition) (text string) {
	list, err := c.List(t.Context(), term)
	require.NoError(t, err)
	for _, i := range list {
		if i.Active {
			text += fmt.Sprintf("%s@%d ", i.Name, i.Version)
		}
	}
	return text
}

// TestU25VersionsAreAddedTogether crashes the driver before and after each write of a registration. Its successor finds
// all versions or none, and a retry adds each once.
func TestU25VersionsAreAddedTogether(t *testing.T) {
	const before, after = "a@1 b@1 ", "a@2 b@2 c@1 "
	for _, arrives := range []bool{false, true} {
		for writes, crashed := 0, true; crashed; writes++ {
			m := &memRecords{data: map[string][]byte{}}
			c, term := m.catalog(), m.term(1)
			_, err := c.Add(t.Context(), term, versionsOfModule(otherModule, "a", "b"))
			require.NoError(t, err)
			left := writes
			m.before = func(w *locuspb.WriteRequest) error {
				left--
				if left >= 0 {
					return nil
				}
				if arrives && left == -1 {
					require.NoError(t, m.arrive(w))
				}
				return errors.New("crashed")
			}
			_, err = c.Add(t.Context(), term, versionsOfModule(someModule, "a", "b", "c"))
			crashed, m.before = err != nil, nil

			c, term = m.catalog(), m.term(2)
			require.Contains(t, []string{before, after}, activeVersions(t, c, term), "after %d writes", writes)
			_, err = c.Add(t.Context(), term, versionsOfModule(someModule, "a", "b", "c"))
			require.NoError(t, err)
			require.Equal(t, after, activeVersions(t, c, term))
			require.NoError(t, m.module(t, someModule))
		}
	}
}

// TestAModuleThatDoesNotFitLeavesNothing: only the last of its functions exceeds the limit of versions.
func TestAModuleThatDoesNotFitLeavesNothing(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}}
	for v := uint32(1); v < maxVersions; v++ {
		r := record(versionKey("f", v), &locuspb.FunctionInfo{Name: "f", Version: v})
		m.data[string(r.Key)] = r.Value
	}
	c, term := m.catalog(), m.term(1)
	active, was := activeVersions(t, c, term), maps.Clone(m.data)
	_, err := c.Add(t.Context(), term, versionsOfModule(otherModule, "a", "b"))
	require.ErrorAs(t, err, new(*api.LimitError))
	require.Equal(t, active, activeVersions(t, c, term))
	require.Equal(t, was, m.data)
}

// TestAReplacedDriverDoesNotSkipARollback: by its outdated records the module is active, so it has nothing to write.
func TestAReplacedDriverDoesNotSkipARollback(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}}
	old, first := m.catalog(), m.term(1)
	_, err := addTo(old, first, "f", someModule)
	require.NoError(t, err)
	_, err = addTo(m.catalog(), m.term(2), "f", otherModule)
	require.NoError(t, err)
	_, err = addTo(old, first, "f", someModule)
	require.ErrorAs(t, err, new(*api.NotDriverError))
}

// TestU25NewFunctionWaitsForTheList: the driver already has a module that adds the function b, while this node still runs
// the old version of a.
func TestU25NewFunctionWaitsForTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := []*locuspb.FunctionInfo{{Name: "b", Version: 1, Hash: HashOf(otherModule), Active: true}}
		f := NewManager(Config{
			Compiler: anyCompiler{t}, Map: &clustermap.Map{}, FS: vfs.OS(), Dir: t.TempDir(),
			Clock: func() time.Duration { return 0 }, Refresh: func() {},
			List:  func(context.Context, string) ([]*locuspb.FunctionInfo, error) { return list, nil },
			Fetch: func(context.Context, string) ([]byte, error) { return otherModule, nil },
		})
		defer f.Close()
		f.Lease.Renew(0, time.Second)
		resolved := make(chan error, 1)
		go func() {
			_, err := f.Resolve(t.Context(), "b", 0)
			resolved <- err
		}()
		for range 2 {
			synctest.Wait()
			require.Empty(t, resolved)
			f.Lease.Renew(0, time.Second) // an answer from before the change
		}
		synctest.Wait()
		f.Map.Apply(&locuspb.HeartbeatResponse{Functions: list})
		f.Lease.Renew(0, time.Second)
		require.NoError(t, <-resolved)
	})
}
