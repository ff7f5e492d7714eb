//go:build integration && unix

package wasm

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/guestcache"
)

func tenantsRuntime(t testing.TB) func(name string) *Function {
	r := newRuntime(t, Options{CacheDir: guestcache.Dir()})
	module := goguest.Module(t, "udf/wasm/testdata/tenants_go")
	return func(name string) *Function { return compile(t, r, "shop:"+name, module) }
}

func TestPackageVariablesStayInTheirPartition(t *testing.T) {
	f := tenantsRuntime(t)("previous")
	assert.Equal(t, `""`, inPartition(t, f, "", "acme"))
	assert.Equal(t, `""`, inPartition(t, f, "", "globex"))
	assert.Equal(t, `"acme"`, inPartition(t, f, "", "acme"))
}

func TestMathRandDiffersBetweenRestartsAndTenants(t *testing.T) {
	draws := map[string]bool{}
	for range 2 {
		f := tenantsRuntime(t)("draw")
		draws[inPartition(t, f, "", "acme")] = true
		draws[inPartition(t, f, "", "globex")] = true
	}
	assert.Len(t, draws, 4)
}

// The seed also decides the order of a loop over a map, and so the positions of the functions that it registers.
func TestFunctionsThatALoopOverAMapRegisters(t *testing.T) {
	function := tenantsRuntime(t)
	for _, name := range []string{"a", "b", "c", "d"} {
		f := function(name)
		assert.Equal(t, tenantsRuntime(t)(name).Definition(), f.Definition())
		for tenant := range 8 {
			assert.Equal(t, `"`+name+`"`, inPartition(t, f, name, fmt.Sprint(tenant)))
		}
	}
}

func TestCursorsOfPackageTableAreSealed(t *testing.T) {
	r := newRuntime(t, Options{CacheDir: guestcache.Dir()})
	f := compile(t, r, "list", goguest.Module(t, "udf/wasm/testdata/cursors_go"))
	checkCursors(t, func(tx txn.Tx, cursor string) (udf.Outcome, error) {
		return f.CallProcedure(ctx, tx, udf.Info{}, udf.CodecJSON, fmt.Appendf(nil, "%q", cursor))
	})
}

// With a seed for each instance, a merged sketch would count a value once for each instance that has seen it.
func TestInstancesOfARangeFunctionAgreeOnHashes(t *testing.T) {
	r := newRuntime(t, Options{CacheDir: guestcache.Dir()})
	f := compile(t, r, "hash", goguest.Module(t, "udf/wasm/testdata/cursors_go"))
	hashes := map[string]bool{}
	for _, user := range []string{"ann", "bob"} {
		out, err := f.Result(asUser(user), udf.CodecJSON, nil, nil)
		require.NoError(t, err)
		hashes[string(out.Result)] = true
	}
	assert.Len(t, hashes, 1)
	assert.False(t, tenantsRuntime(t)("draw").program.value.hashes, "the SDK itself does not use the package")
}

// BenchmarkTenants calls a view in Go for tenants in turn. The instances of 1,000 tenants do not fit into the pool.
func BenchmarkTenants(b *testing.B) {
	for _, tenants := range []int{1, 12, 1000} {
		b.Run(fmt.Sprint(tenants), func(b *testing.B) {
			f := tenantsRuntime(b)("previous")
			for tenant := range min(tenants, 100) {
				inPartition(b, f, "", fmt.Sprint(tenant))
			}
			calls, began := 0, processTime(b)
			for b.Loop() {
				inPartition(b, f, "", fmt.Sprint((100+calls)%tenants))
				calls++
			}
			b.ReportMetric(float64(processTime(b)-began)/float64(calls), "cpu-ns/op")
			b.ReportMetric(float64(f.pool.budget.mu.bytes>>20), "pool-MiB")
		})
	}
}

func processTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
