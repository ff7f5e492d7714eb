package local

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
)

// isKept reports whether the next run of a module finds its machine code.
func isKept(t *testing.T, code []byte) bool {
	t.Helper()
	m, err := compiledModules.use(code, "")
	require.NoError(t, err)
	defer compiledModules.done(m, nil)
	return m.compiled != nil
}

// TestKeptModules: a process that runs a function many times, as a test does, compiles its module once. It keeps a few
// modules only.
func TestKeptModules(t *testing.T) {
	square := module(t, "c/square")
	for range 2 {
		report, err := Run(ctx, square, Options{Argument: []byte("5")})
		require.NoError(t, err)
		require.Equal(t, "25", string(report.Result))
		require.True(t, isKept(t, square))
	}
	for path, argument := range map[string]string{"c/fixedsum": "8", "c/fieldsum": `"delay"`, "rust/fixedsum": "8", "rust/square": "5"} {
		_, err := Run(ctx, module(t, path), Options{Argument: []byte(argument)})
		require.NoError(t, err)
		require.True(t, isKept(t, module(t, path)), path)
	}
	require.False(t, isKept(t, square))
	require.Len(t, compiledModules.list, maxModules)
}

func TestOptionsMustFitTheFunction(t *testing.T) {
	for _, c := range []struct {
		module []byte
		o      Options
		want   string
	}{
		{module(t, "c/transfer"), Options{Function: "transfer"}, "the function is read-write: it is called on a key or on a group, and needs one of them"},
		{module(t, "rust/square"), Options{Key: []byte("a")}, "the function is pure: it must be called without a key"},
		{module(t, "c/square"), Options{Argument: []byte("{")}, `argument "{" is not JSON; a string needs quotes, as in '"text"'`},
		{module(t, "c/fixedsum"), Options{Group: []byte("a")}, "the function is range: it must be called without a key"},
	} {
		report, err := Run(ctx, c.module, c.o)
		require.Equal(t, &api.InvalidArgumentError{Reason: c.want}, err)
		require.NotEmpty(t, report.Function)
	}
}
