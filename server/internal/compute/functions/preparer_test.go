package functions

import (
	"context"
	"fmt"
	"log/slog"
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
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/udf"
)

// slowCompiler records what it compiles, and can be made to wait.
type slowCompiler struct {
	anyCompiler
	mu      sync.Mutex
	names   []string
	held    chan struct{} // compilations wait until it is closed; nil: they do not wait
	failure func(name string) error
	closed  bool
}

func (c *slowCompiler) Compile(ctx context.Context, name string, module []byte) (udf.Runnable, error) {
	c.mu.Lock()
	c.names = append(c.names, name)
	c.mu.Unlock()
	if c.held != nil {
		<-c.held
	}
	if c.failure != nil {
		if err := c.failure(name); err != nil {
			return nil, err
		}
	}
	return c.anyCompiler.Compile(ctx, name, module)
}

func (c *slowCompiler) Close() error {
	c.closed = true
	return nil
}

// hold makes compilations wait until let is called or the test ends.
func (c *slowCompiler) hold(t *testing.T) (let func()) {
	c.held = make(chan struct{})
	let = sync.OnceFunc(func() { close(c.held) })
	t.Cleanup(let)
	return let
}

// taken returns the names of the functions compiled since the last call of taken.
func (c *slowCompiler) taken() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	names := c.names
	c.names = nil
	return names
}

// preparedNode returns a preparer with the parts of a node that it needs. The directory may be that of an earlier
// run. The module of a function is its name.
func preparedNode(t *testing.T, dir string) (*Preparer, *slowCompiler) {
	t.Helper()
	native, err := udf.NewRegistry()
	require.NoError(t, err)
	c := &slowCompiler{anyCompiler: anyCompiler{t}}
	life, end := context.WithCancel(context.Background())
	t.Cleanup(end)
	modules := filepath.Join(dir, datadir.ModuleDir)
	require.NoError(t, os.MkdirAll(modules, 0o700))
	f := &Manager{life: life, end: end, Config: Config{
		Native: native, Compiler: c, Map: &clustermap.Map{}, FS: vfs.OS(), Dir: modules,
		Fetch: func(_ context.Context, hash string) ([]byte, error) {
			for n := range 100 {
				if name := fmt.Sprint("f", n); HashOf([]byte(name)) == hash {
					return []byte(name), nil
				}
			}
			return nil, errNoModule
		},
	}}
	return NewPreparer(f, filepath.Join(dir, datadir.PreparedFile), slog.New(slog.DiscardHandler)), c
}

// registered returns functions f<n>, all active, in the order of their registration.
func registered(numbers ...int) (list []*locuspb.FunctionInfo) {
	for at, n := range numbers {
		name := fmt.Sprint("f", n)
		list = append(list, &locuspb.FunctionInfo{Name: name, Version: 1, Hash: HashOf([]byte(name)), Size: 100, Active: true, Registered: uint64(at)})
	}
	return list
}

// runs runs the preparer in a synctest bubble, and returns once it is idle.
func runs(t *testing.T, p *Preparer) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	var wg sync.WaitGroup
	wg.Go(func() { p.Run(ctx) })
	synctest.Wait()
	return func() {
		cancel()
		wg.Wait()
	}
}

func (p *Preparer) updateAndWait(list []*locuspb.FunctionInfo) {
	p.Update(list)
	synctest.Wait()
}

// TestPreparesWhatBecomesActive: a running node compiles versions that become active. It compiles neither those that
// were active before it started nor inactive ones.
func TestPreparesWhatBecomesActive(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		p, c := preparedNode(t, dir)
		stop := runs(t, p)
		p.updateAndWait(registered(1, 2))
		require.Empty(t, c.taken(), "they were active before")
		inactive := registered(1, 2, 3)
		inactive[2].Active = false
		p.updateAndWait(inactive)
		require.Empty(t, c.taken())
		p.updateAndWait(registered(1, 2, 3))
		require.Equal(t, []string{"f3"}, c.taken())
		p.updateAndWait(registered(1, 2, 3, 4, 5))
		require.Equal(t, []string{"f5", "f4"}, c.taken(), "the youngest first")
		p.updateAndWait(registered(1, 2, 3, 4, 5))
		require.Empty(t, c.taken())
		for _, i := range registered(3, 4, 5) {
			require.True(t, p.functions.IsCompiled(i))
			require.True(t, p.functions.OnDisk(i.Hash))
		}
		stop()
	})
}

// TestIdlesWithoutChanges: a list that has not changed does not wake the preparer, and of several waiting lists only
// the newest is used.
func TestIdlesWithoutChanges(t *testing.T) {
	p, _ := preparedNode(t, t.TempDir())
	p.Update(nil)
	require.Empty(t, <-p.first)
	p.Update(nil)
	require.Empty(t, p.lists)
	for _, list := range [][]*locuspb.FunctionInfo{registered(1), registered(1, 2), {}} {
		p.Update(list)
		require.Len(t, <-p.lists, len(list))
		p.Update(list)
		require.Empty(t, p.lists)
	}
	p.Update(registered(1))
	p.Update(registered(1, 2))
	require.Len(t, <-p.lists, 2)
	inactive := registered(1, 2)
	inactive[0].Active = false
	p.Update(inactive)
	require.Len(t, p.lists, 1)
}

// TestTheFirstListIsSeen: a version that becomes active while the node still starts is compiled too.
func TestTheFirstListIsSeen(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		p, c := preparedNode(t, dir)
		p.Update(registered(1))
		p.Update(registered(1, 2))
		runs(t, p)()
		require.Equal(t, []string{"f2"}, c.taken())
	})
}

// TestPreparesWhatWasReady: after a restart, a node compiles what was compiled at the end of its last run, the last
// used first, before it receives any list.
func TestPreparesWhatWasReady(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		p, _ := preparedNode(t, dir)
		stop := runs(t, p)
		p.updateAndWait(nil)
		p.updateAndWait(registered(1, 2, 3))
		called, ok := p.functions.cached(registered(2)[0])
		require.True(t, ok)
		called.Release()
		stop()

		p, c := preparedNode(t, dir)
		let := c.hold(t)
		stop = runs(t, p)
		require.Equal(t, []string{"f2"}, c.taken(), "one at a time")
		require.NoFileExists(t, p.file, "if the module crashed the process now, the next start would not compile it")
		let()
		synctest.Wait()
		require.ElementsMatch(t, []string{"f1", "f3"}, c.taken())
		require.FileExists(t, p.file)
		p.updateAndWait(registered(1, 3))
		require.Empty(t, c.taken())
		require.False(t, p.functions.IsCompiled(registered(2)[0]), "it has been removed")
		stop()

		require.NoError(t, os.WriteFile(p.file, []byte("[{\"name\":"), 0o600))
		p, c = preparedNode(t, dir)
		runs(t, p)()
		require.Empty(t, c.taken(), "a damaged file is an empty one")
	})
}

// TestACallJoinsItsPreparation: a function that is called while the preparer compiles it is compiled once.
func TestACallJoinsItsPreparation(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		p, c := preparedNode(t, dir)
		let := c.hold(t)
		stop := runs(t, p)
		p.updateAndWait(nil)
		list := registered(1, 2)
		p.functions.Map.Apply(&locuspb.HeartbeatResponse{MapVersion: 1, Functions: list})
		p.updateAndWait(list)
		var wg sync.WaitGroup
		for _, name := range []string{"f1", "f2"} {
			wg.Go(func() {
				f, err := p.functions.Resolve(context.Background(), name, 0)
				require.NoError(t, err)
				f.Release()
			})
		}
		synctest.Wait()
		require.Equal(t, []string{"f2", "f1"}, c.taken(), "f2 by the preparer, and f1 by its call, which does not wait for the preparer")
		let()
		wg.Wait()
		synctest.Wait()
		require.Empty(t, c.taken())
		stop()
	})
}

// TestPreparedIsBounded: functions that were compiled in advance and never called are evicted for those that become
// active later. Functions that are used stay, and then nothing is compiled in advance.
func TestPreparedIsBounded(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		p, c := preparedNode(t, dir)
		stop := runs(t, p)
		p.updateAndWait(nil)
		var numbers []int
		for n := range 2 * maxPrepared {
			numbers = append(numbers, n)
			p.updateAndWait(registered(numbers...))
			if n == 0 {
				called, ok := p.functions.cached(registered(0)[0])
				require.True(t, ok)
				called.Release()
			}
		}
		require.Len(t, c.taken(), 2*maxPrepared)
		require.Len(t, p.functions.mu.compiled, 1+maxPrepared, "the bound, and the one that was called")
		require.True(t, p.functions.IsCompiled(registered(0)[0]))
		require.False(t, p.functions.IsCompiled(registered(1)[0]))

		large := registered(numbers...)
		for _, i := range large {
			i.Size = maxPreparedBytes/2 + 1
		}
		require.Len(t, bounded(large), 1)

		p.functions.Limit = 1 + maxPrepared
		p.updateAndWait(registered(append(numbers, 98)...))
		require.Equal(t, []string{"f98"}, c.taken(), "in place of an evicted one")
		for _, i := range p.wanted {
			called, _ := p.functions.cached(i)
			called.Release()
		}
		p.updateAndWait(registered(append(numbers, 98, 99)...))
		require.Empty(t, c.taken(), "it would evict a function that is used")
		stop()
	})
}

// TestClosingWaitsForTheCompiler: a node that stops waits for the module that is being compiled before it closes the
// compiler, cancels fetches, and starts no further compilation.
func TestClosingWaitsForTheCompiler(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		p, c := preparedNode(t, dir)
		let := c.hold(t)
		stop := runs(t, p)
		p.updateAndWait(nil)
		p.updateAndWait(registered(1))
		require.Equal(t, []string{"f1"}, c.taken())
		stop() // does not wait for the module
		var wg sync.WaitGroup
		wg.Go(func() { require.NoError(t, p.functions.Close()) })
		synctest.Wait()
		require.False(t, c.closed)
		let()
		wg.Wait()
		require.True(t, c.closed)
		_, err := p.functions.Inspect(context.Background(), "f2", []byte("f2"), nil)
		require.ErrorIs(t, err, errClosing)

		p, _ = preparedNode(t, dir)
		p.functions.Fetch = func(ctx context.Context, _ string) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		began := time.Now()
		wg.Go(func() {
			_, err := p.functions.load(context.Background(), registered(50)[0], nil)
			require.ErrorIs(t, err, context.Canceled)
		})
		synctest.Wait()
		require.NoError(t, p.functions.Close())
		wg.Wait()
		require.Zero(t, time.Since(began))
	})
}

// TestACompilerThatPanics: if the compiler panics, the module is refused and the node goes on.
func TestACompilerThatPanics(t *testing.T) {
	p, c := preparedNode(t, t.TempDir())
	c.failure = func(string) error { panic("no such register") }
	_, err := p.functions.load(context.Background(), registered(1)[0], nil)
	var invalid *api.InvalidArgumentError
	require.ErrorAs(t, err, &invalid)
	require.ErrorContains(t, err, "no such register")
	_, err = p.functions.Inspect(context.Background(), "f1", []byte("f1"), nil)
	require.ErrorAs(t, err, &invalid)
	c.failure = nil
	f, err := p.functions.load(context.Background(), registered(1)[0], nil)
	require.NoError(t, err)
	f.Release()
	require.NoError(t, p.functions.Close())
}
