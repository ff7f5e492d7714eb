package wasm

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tetratelabs/wazero"

	"github.com/locuskv/locus/udf"
)

// TestManyNamesOfOneModule: several functions of one module are compiled and called at the same time, while the
// compiled code is in the cache directory. All work and share one compilation. With two concurrent compilations
// wazero would panic now and then (wazero#2547).
func TestManyNamesOfOneModule(t *testing.T) {
	module, err := os.ReadFile("../../examples/guests/c/square.wasm")
	require.NoError(t, err)
	dir := t.TempDir()
	for range 50 { // the first fills the cache
		r := newRuntime(t, Options{CacheDir: dir})
		functions, errs := make([]*Function, 8), make([]error, 8)
		var all sync.WaitGroup
		for i := range functions {
			all.Go(func() {
				f, err := r.Compile(ctx, fmt.Sprintf("f%d", i), module)
				if err == nil {
					functions[i] = f
					_, err = f.CallPure(ctx, udf.CodecJSON, []byte("5"))
				}
				errs[i] = err
			})
		}
		all.Wait()
		require.NoError(t, errors.Join(errs...))
		for i, f := range functions {
			require.Same(t, functions[0].compiled, f.compiled)
			if i < len(functions)-1 {
				f.Close()
			}
		}
		// The code stays usable while one function is open, even if the others are closed.
		last := functions[len(functions)-1]
		out, err := last.CallPure(ctx, udf.CodecJSON, []byte("5"))
		require.NoError(t, err)
		require.Equal(t, "25", string(out.Result))
		last.Close()
		require.Empty(t, r.modules.by, "the last user releases the module")
	}
}

// TestCodeThatCannotBeMade: callers that wait for a compilation get its error, or stop waiting when their context
// ends. Later callers compile again.
func TestCodeThatCannotBeMade(t *testing.T) {
	var c moduleCache[wazero.CompiledModule]
	fail := errors.New("no")
	began, end := make(chan struct{}), make(chan struct{})
	var first error
	var all sync.WaitGroup
	all.Go(func() {
		_, first = c.get(ctx, nil, func() (wazero.CompiledModule, error) {
			close(began)
			<-end
			return nil, fail
		})
	})
	<-began
	never := func() (wazero.CompiledModule, error) { panic("it is being compiled already") }
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	_, err := c.get(canceled, nil, never)
	require.ErrorIs(t, err, context.Canceled)
	x, mine := c.use(sha256.Sum256(nil))
	require.False(t, mine)
	close(end)
	all.Wait()
	require.ErrorIs(t, first, fail)
	_, err = c.get(ctx, nil, never)
	require.ErrorIs(t, err, fail)
	c.release(x)
	require.Empty(t, c.by)
	_, err = c.get(ctx, nil, func() (wazero.CompiledModule, error) { panic("a fault") })
	require.EqualError(t, err, "compilation failed: a fault")
	require.Empty(t, c.by)
}
