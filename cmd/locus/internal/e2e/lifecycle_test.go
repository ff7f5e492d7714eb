//go:build integration

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestAnotherKindIsReported: a version that is called in another way than the one it replaces becomes active, and the
// user is told how to go back.
func TestAnotherKindIsReported(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(args ...string) answer {
			a := locus(t, env, append([]string{"fn"}, args...)...)
			require.Zero(t, a.code, a.err)
			return a
		}
		const back = `, so calls of it can fail; "locus fn rollback f" activates version `
		sum := guestModules + "c/fieldsum.wasm"
		transfer := guestModules + "c/transfer.wasm"
		square := guestModules + "c/square.wasm"
		require.Empty(t, do("register", "f", sum).err)
		a := do("register", "f", transfer)
		require.Contains(t, a.out, "registered f version 2 (read-write, ")
		require.Equal(t, `warning: function "f" was range with codec json and is read-write with codec raw`+back+"1 again\n", a.err)
		require.Empty(t, do("register", "f", transfer, "-o", "json").err, "it is active already")
		require.Empty(t, do("rollback", "f").err)
		require.Empty(t, do("register", "f", "--inactive", square).err)
		require.Equal(t, `warning: function "f" was range and is pure`+back+"1 again\n", do("activate", "f", "3").err)
		require.Empty(t, do("activate", "f", "3").err)
	})
}
