package wasm

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/udf"
)

// growing returns a guest that grows its memory by a page in each call. The result has as many bytes as the memory
// then has pages, and ends at the end of the memory.
func growing() *guest {
	return plainGuest().change("locus_call", func(f *guestFunc) {
		// if memory.grow(1) == -1: unreachable. The result begins at size<<16 - size and has size bytes.
		f.body = slices.Concat(i32Const(1), []byte{0x40, 0}, i32Const(-1), []byte{0x46, 0x04, 0x40, 0, 0x0b},
			[]byte{0x3f, 0}, i32Const(16), []byte{0x74, 0x3f, 0, 0x6b, 0xad}, i64Const(32), []byte{0x86, 0x3f, 0, 0xad, 0x84})
	})
}

// TestMemoryGrowsInPlace: a guest's memory keeps its address when it grows, so nothing is copied, and new memory is
// zero.
func TestMemoryGrowsInPlace(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("guests have their memory on Go's heap here")
	}
	r := newRuntime(t, Options{MemoryLimitPages: 16, MaxInstances: 1})
	f := compile(t, r, "f", growing().bytes())
	var first *byte
	for pages := 2; pages <= 16; pages++ {
		out, err := f.CallPure(ctx, udf.CodecRaw, nil)
		require.NoError(t, err)
		require.Equal(t, make([]byte, pages), out.Result)
		require.Len(t, f.pool.idle, 1)
		b, ok := f.pool.idle[0].module.Memory().Read(0, uint32(pages<<16))
		require.True(t, ok)
		if first == nil {
			first = &b[0]
		}
		require.Same(t, first, &b[0])
	}
	_, err := f.CallPure(ctx, udf.CodecRaw, nil)
	require.ErrorContains(t, err, "unreachable", "the memory has reached its limit")
}

// TestMemoryIsGivenBack: the address space that was reserved for instances is free again after they are closed.
func TestMemoryIsGivenBack(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("guests have their memory on Go's heap here")
	}
	const pages, instances = 1 << 14, 200 // 1 GiB each
	r := newRuntime(t, Options{MemoryLimitPages: pages, MaxInstances: 1})
	f := compile(t, r, "f", growing().bytes())
	before, _ := process(t)
	for range instances {
		i, err := f.instantiate(ctx)
		require.NoError(t, err)
		during, _ := process(t)
		require.Greater(t, during, before+pages<<16/2, "the address space is reserved")
		i.close()
	}
	after, _ := process(t)
	require.Less(t, after, before+instances*pages<<16/4)
}

// process returns the size of this process's address space, and its resident memory, in bytes.
func process(t *testing.T) (addresses, resident int) {
	statm, err := os.ReadFile("/proc/self/statm")
	require.NoError(t, err)
	_, err = fmt.Sscan(string(statm), &addresses, &resident)
	require.NoError(t, err)
	return addresses * os.Getpagesize(), resident * os.Getpagesize()
}

// TestMemoryOnHeap: where address space can't be reserved, guests get memory from the heap, up to their limit.
func TestMemoryOnHeap(t *testing.T) {
	m := heapMemory{limit: 2 << 16}
	b := m.Reallocate(1 << 16)
	require.Len(t, b, 1<<16)
	b[1<<16-1] = 7
	b = m.Reallocate(2 << 16)
	require.Len(t, b, 2<<16)
	require.Equal(t, []byte{7, 0}, b[1<<16-1:1<<16+1])
	require.Nil(t, m.Reallocate(3<<16))
}

// TestUnusedExports: exports that are not part of the ABI cost an instance no memory.
func TestUnusedExports(t *testing.T) {
	g := plainGuest()
	for n := range 2000 {
		g.funcs = append(g.funcs, guestFunc{name: fmt.Sprint("unused", n)})
	}
	f := compile(t, newRuntime(t, Options{}), "f", g.bytes())
	before := heap()
	i, err := f.instantiate(ctx)
	require.NoError(t, err)
	require.Less(t, heap()-before, int64(2<<20))
	i.close()
}

// TestStacksAreGivenBack: after a call that recursed deeply, the pooled instance does not retain the large stack.
func TestStacksAreGivenBack(t *testing.T) {
	g := calling(slices.Concat(i32Const(500_000), []byte{0x10, 4}, i64Const(0)))
	// if n != 0: calls itself with n - 1
	g.funcs = append(g.funcs, guestFunc{name: "dig", params: "i", body: slices.Concat(
		[]byte{0x20, 0, 0x04, 0x40, 0x20, 0}, i32Const(1), []byte{0x6b, 0x10, 4, 0x0b})})
	f := compile(t, newRuntime(t, Options{}), "f", g.bytes())
	before := heap()
	_, err := f.CallPure(ctx, udf.CodecRaw, nil)
	require.NoError(t, err)
	require.Len(t, f.pool.idle, 1, "the instance is kept")
	require.Less(t, heap()-before, int64(2<<20))
}

func heap() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
