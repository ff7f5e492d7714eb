package functions

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
)

// TestOneModuleUnderManyNames: functions of one module that are called for the first time concurrently write its file
// correctly.
func TestOneModuleUnderManyNames(t *testing.T) {
	native, err := udf.NewRegistry()
	require.NoError(t, err)
	module := []byte("a module")
	names := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
	var list []*locuspb.FunctionInfo
	for _, n := range names {
		list = append(list, &locuspb.FunctionInfo{Name: n, Version: 1, Hash: HashOf(module), Active: true})
	}
	for range 50 {
		var mu sync.Mutex
		fetched := 0
		all := sync.WaitGroup{}
		all.Add(1)
		f := &Manager{Config: Config{
			Native: native, Compiler: anyCompiler{t}, Map: &clustermap.Map{}, FS: vfs.OS(), Dir: t.TempDir(),
			List: func(_ context.Context, name string) ([]*locuspb.FunctionInfo, error) {
				return VersionsOf(list, name), nil
			},
			Fetch: func(context.Context, string) ([]byte, error) {
				mu.Lock()
				defer mu.Unlock()
				fetched++
				return module, nil
			},
		}}
		var done sync.WaitGroup
		errs := make([]error, len(names))
		for i, n := range names {
			done.Go(func() {
				all.Wait()
				_, errs[i] = f.Resolve(context.Background(), n, 0)
			})
		}
		all.Done()
		done.Wait()
		require.NoError(t, errors.Join(errs...))
		require.GreaterOrEqual(t, fetched, 1)
		got, err := vfs.ReadFile(f.FS, filepath.Join(f.Dir, HashOf(module)+".wasm"))
		require.NoError(t, err)
		require.Equal(t, module, got)
	}
}

// TestNoActiveVersion: a call of a function that has versions, but no active one, says so. After "not found" its caller
// would look for another name.
func TestNoActiveVersion(t *testing.T) {
	list := []*locuspb.FunctionInfo{{Name: "f", Version: 1, Hash: "x"}}
	f := &Manager{Config: Config{Node: "here", Map: &clustermap.Map{}, List: func(_ context.Context, name string) ([]*locuspb.FunctionInfo, error) {
		return VersionsOf(list, name), nil
	}}}
	for _, c := range []struct {
		name    string
		version uint32
		want    string
	}{
		{"f", 0, `locus: function "f" has no active version: activate one, or name a version in the call`},
		{"f", 2, `locus: function "f" version 2 not found on node here`},
		{"g", 0, `locus: function "g" not found on node here`},
	} {
		_, err := f.Resolve(context.Background(), c.name, c.version)
		var notFound *api.FunctionNotFoundError
		require.ErrorAs(t, err, &notFound)
		require.EqualError(t, err, c.want)
	}
}

// TestRegistrationAndCallsShareTheCompiler: a module that is registered again while a node compiles it is compiled
// once. If the node can't fetch the module, the registration goes on with the bytes that it has.
func TestRegistrationAndCallsShareTheCompiler(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		p, c := preparedNode(t, dir)
		let := c.hold(t)
		info := registered(1)[0]
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				f, err := p.functions.load(context.Background(), info, nil)
				require.NoError(t, err)
				f.Release()
			})
			all.Go(func() {
				described, err := p.functions.Inspect(context.Background(), "f1", []byte("f1"), nil)
				require.NoError(t, err)
				require.Equal(t, "pure", described.Kind)
			})
		}
		synctest.Wait()
		let()
		all.Wait()
		require.Equal(t, []string{"f1"}, c.taken())

		lost := make(chan struct{})
		p.functions.Fetch = func(context.Context, string) ([]byte, error) {
			<-lost
			return nil, errNoModule
		}
		all.Go(func() {
			_, err := p.functions.load(context.Background(), registered(2)[0], nil)
			require.ErrorIs(t, err, errNoModule)
		})
		synctest.Wait()
		all.Go(func() {
			_, err := p.functions.Inspect(context.Background(), "f2", []byte("f2"), nil)
			require.NoError(t, err)
		})
		synctest.Wait()
		close(lost)
		all.Wait()
		require.Equal(t, []string{"f2"}, c.taken())
		require.NoError(t, p.functions.Close())
	})
}

// anyCompiler accepts any module, and always returns the same function.
type anyCompiler struct{ t *testing.T }

func (c anyCompiler) Compile(context.Context, string, []byte) (udf.Runnable, error) {
	r, err := udf.NewRegistry(udf.Pure("square", func(_ context.Context, x int64) (int64, error) { return x * x, nil }))
	require.NoError(c.t, err)
	f, _ := r.Lookup("square")
	return f, nil
}

func (anyCompiler) Close() error { return nil }

// deadlineCompiler notes how long it may take.
type deadlineCompiler struct {
	anyCompiler
	left *time.Duration
}

func (c deadlineCompiler) Compile(ctx context.Context, name string, module []byte) (udf.Runnable, error) {
	deadline, _ := ctx.Deadline()
	*c.left = time.Until(deadline)
	return c.anyCompiler.Compile(ctx, name, module)
}

// On a busy node a module in Go takes longer than a request may. If the compiler gave up then, no repetition would succeed.
func TestACompilationOutlastsARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var left time.Duration
		f := &Manager{Config: Config{Compiler: deadlineCompiler{anyCompiler{t}, &left}}}
		_, err := f.compile(t.Context(), &locuspb.FunctionInfo{Name: "f"}, []byte("module"))
		require.NoError(t, err)
		require.Greater(t, left, 2*kvclient.DefaultTimeout)
	})
}

func TestModuleGC(t *testing.T) {
	d, err := datadir.Open(filepath.Join(t.TempDir(), "n"), version.Supported)
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	f := &Manager{Config: Config{FS: d.FS, Dir: d.File(datadir.ModuleDir)}}
	y := &ModuleGC{functions: f, compiled: d.File(datadir.CompiledDir), limit: 10}
	code := filepath.Join(d.File(datadir.CompiledDir), "wazero-1")
	require.NoError(t, os.MkdirAll(code, 0o700))
	for _, name := range []string{"a", "b"} {
		require.NoError(t, os.WriteFile(filepath.Join(code, name), make([]byte, 10), 0o600))
	}
	for _, name := range []string{"aa.wasm", "bb.wasm", "other"} {
		require.NoError(t, os.WriteFile(filepath.Join(f.Dir, name), []byte("x"), 0o600))
	}
	y.Collect([]*locuspb.FunctionInfo{{Hash: "bb"}}, func(tidy func()) { tidy() })
	names, err := d.FS.List(f.Dir)
	require.NoError(t, err)
	require.Equal(t, []string{"bb.wasm", "other"}, names)
	names, err = d.FS.List(code)
	require.NoError(t, err)
	require.Len(t, names, 1, "what fits")
}
