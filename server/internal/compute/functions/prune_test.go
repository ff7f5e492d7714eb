package functions

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/udf/host"
)

func TestU23RegistrationPrunesOldVersions(t *testing.T) {
	m := &memRecords{data: map[string][]byte{}}
	c, term := m.catalog(), m.term(1)
	moduleOf := func(v uint32) []byte { return fmt.Append(nil, "module ", v) }
	add := func(v uint32, inactive bool, unused ...uint32) {
		info := &locuspb.FunctionInfo{Name: "f", Hash: HashOf(moduleOf(v)), Prunable: v != 1}
		_, err := c.Add(t.Context(), term, &locuspb.AddVersionsRequest{
			Module: moduleOf(v), Inactive: inactive, Versions: []*locuspb.NewVersion{{Info: info, Unused: unused}},
		})
		require.NoError(t, err)
	}
	var all []uint32
	for v := uint32(1); v <= 20; v++ {
		add(v, v > 4) // 4 stays active, and a rollback would activate 3
		all = append(all, v)
	}
	require.NoError(t, c.Keep(t.Context(), term, "f", 5))
	add(20, true, all...)
	require.NoError(t, m.module(t, moduleOf(2)), "no version was added, so none is pruned")
	add(21, true, append(all[:5:5], all[6:]...)...) // 6 is in use

	list, err := m.catalog().List(t.Context(), m.term(2))
	require.NoError(t, err)
	var kept []uint32
	for _, i := range list {
		kept = append(kept, i.Version)
		require.NoError(t, m.module(t, moduleOf(i.Version)))
	}
	require.Equal(t, []uint32{1, 3, 4, 5, 6, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21}, kept)
	require.False(t, list[3].Prunable)
	require.ErrorIs(t, m.module(t, moduleOf(2)), errNoModule)
	require.Equal(t, &api.FunctionNotFoundError{Name: "f", Version: 2, Removed: true}, m.catalog().Keep(t.Context(), m.term(3), "f", 2))
}

func TestStoredModulesAreBounded(t *testing.T) {
	g, err := readRegistry(nil)
	require.NoError(t, err)
	add := func(name, hash string) error {
		_, _, err := g.add(&locuspb.FunctionInfo{Name: name, Hash: hash, Size: maxStoredBytes / 2}, false)
		require.NoError(t, err)
		return g.checkLimits(name)
	}
	require.NoError(t, add("f", "1"))
	require.NoError(t, add("f", "2"))
	require.NoError(t, add("g", "2"), "the module is stored once")
	require.ErrorContains(t, add("f", "3"), "locus fn remove")
}

func TestAVersionIsInUseForAnHour(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		p, _ := preparedNode(t, dir)
		f := p.functions
		f.accounts = newAccounts(f.known)
		f.Map.Apply(&locuspb.HeartbeatResponse{Functions: registered(1)})
		running, err := f.Resolve(t.Context(), "f1", 1)
		require.NoError(t, err)
		time.Sleep(2 * usedWithin)
		require.Equal(t, []uint32{1}, f.inUse("f1"))
		running.Release()
		require.Empty(t, f.inUse("f1"))
		f.Account("f1", 1, &Usage{})
		time.Sleep(usedWithin - time.Minute)
		require.Equal(t, []uint32{1}, f.inUse("f1"))
		time.Sleep(time.Minute)
		require.Empty(t, f.inUse("f1"))
	})
}

// Each answer to a heartbeat made the node collect the hashes of all versions.
func TestAnUnchangedListCostsNothing(t *testing.T) {
	p, _ := preparedNode(t, t.TempDir())
	gc := NewModuleGC(p.functions, "")
	p.functions.Map.Apply(&locuspb.HeartbeatResponse{Functions: registered(1, 2, 3), FunctionsTag: 1})
	p.functions.Map.Apply(&locuspb.HeartbeatResponse{FunctionsTag: 1})
	list := p.functions.Map.Functions()
	require.Len(t, list, 3)
	require.Zero(t, testing.AllocsPerRun(10, func() {
		p.Update(list)
		gc.Collect(list, func(func()) {})
	}))
	require.Equal(t, int64(300), p.functions.Usage()[1].Used)
}

// Each call of a function without an account of its own looked at all accounts.
func TestFullAccountsAreRarelyVisited(t *testing.T) {
	const calls = 10 * maxAccounts
	visits := 0
	a := newAccounts(func(functionVersion) bool { visits++; return true })
	for i := range calls {
		a.add(functionVersion{fmt.Sprint("f", i), 1}, &Usage{})
	}
	require.LessOrEqual(t, visits, calls)
}

// Cutting the logs visits them all. With many small logs, that happened every few calls.
func TestFullLogsAreRarelyCut(t *testing.T) {
	l := &host.Log{Context: context.Background()}
	l.Write(strings.Repeat("x", 700))
	for _, functions := range []int{300, 3000} {
		f, cuts := new(Logs), 0
		for i := range 20_000 {
			before := f.bytes
			f.Add(fmt.Sprint("f", i%functions), l, &locuspb.LoggedCall{}, nil)
			if f.bytes <= before {
				cuts++
			}
		}
		require.Positive(t, cuts)
		require.LessOrEqual(t, cuts, 12, "%d functions", functions)
	}
}
