package wasm

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/udf"
)

func segment(offset int32, content string) []byte {
	return slices.Concat([]byte{0}, i32Const(offset), []byte{0x0b}, text(content))
}

// lastBytes returns a guest that runs some code, and then returns the last three bytes of its memory.
func lastBytes(memory, data []byte, code ...byte) *guest {
	const (
		memorySize = 0x3f
		extend     = 0xad
		shiftLeft  = 0x86
		add        = 0x7c
	)
	g := plainGuest().change("locus_call", func(f *guestFunc) {
		f.body = slices.Concat(code, []byte{memorySize, 0, extend}, i64Const(48), []byte{shiftLeft}, i64Const(-3<<32+3), []byte{add})
	})
	g.memory, g.data = memory, data
	return g
}

func requireResult(t *testing.T, f *Function, want string) {
	t.Helper()
	out, err := f.CallPure(ctx, udf.CodecRaw, nil)
	require.NoError(t, err)
	require.Equal(t, want, string(out.Result))
}

func TestModulesThatDifferInDataShareCode(t *testing.T) {
	dir := t.TempDir()
	r := newRuntime(t, Options{CacheDir: dir})
	one, err := r.Compile(ctx, "f", lastBytes([]byte{1, 0, 1}, segment(1<<16-3, "one")).bytes())
	require.NoError(t, err)
	files, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	two, err := r.Compile(ctx, "f", lastBytes([]byte{1, 0, 2}, segment(2<<16-3, "two")).bytes())
	require.NoError(t, err)
	require.Same(t, one.compiled, two.compiled)
	after, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	require.Equal(t, files, after)
	requireResult(t, one, "one")
	requireResult(t, two, "two")

	one.Close()
	i, err := two.instantiate(ctx)
	require.NoError(t, err, "the code outlives the module that it was compiled for")
	i.close()
	two.Close()
	require.Empty(t, r.code.by)
}

func TestSplittingKeepsTheMeaningOfAModule(t *testing.T) {
	r := newRuntime(t, Options{})
	grow := append(i32Const(1), 0x40, 0, 0x1a)
	requireResult(t, compile(t, r, "f", lastBytes([]byte{1, 1, 1, 1}, segment(1<<16-3, "max"), grow...).bytes()), "max")

	memoryInit := slices.Concat(i32Const(1<<16-3), i32Const(0), i32Const(3), []byte{0xfc, 8, 1, 0})
	passive := lastBytes(nil, append([]byte{1}, text("new")...), memoryInit...)
	passive.counted = true
	requireResult(t, compile(t, r, "f", passive.bytes()), "new")

	counted := lastBytes(nil, segment(1<<16-3, "two"))
	counted.counted = true
	requireResult(t, compile(t, r, "f", counted.bytes()), "two")

	for _, c := range []struct {
		g    *guest
		want string
	}{
		{lastBytes(nil, segment(1<<16-2, "end")), "out of bounds"},
		{lastBytes(nil, segment(-1, "negative")), "out of bounds"},
		{lastBytes([]byte{1, 1, 2, 1}, nil), "not valid WebAssembly"},
		{lastBytes([]byte{0}, nil), "was refused"},
		{lastBytes(nil, segment(0, "no count"), memoryInit...), "not valid WebAssembly"},
	} {
		_, err := r.Compile(ctx, "f", c.g.bytes())
		require.ErrorContains(t, err, c.want)
	}
}
