//go:build integration

package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFnSubscribe(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		const module, count = "../../../../udf/wasm/testdata/tickets_c.wasm", `{"op":"table.count","table":"box:seats"}`
		env := node(t)
		do := func(args ...string) {
			a := locus(t, env, args...)
			require.Zero(t, a.code, a.err)
		}
		do("fn", "register", "read", module)
		p := background(t, env, "warning:", "fn", "subscribe", "read", "--raw", count) // the table is missing
		do("table", "create", "box:seats", "--key", "tenant:string,seat:string")
		require.Equal(t, "0\n", p.line(t))
		do("table", "put", "box:seats", `{"tenant":"acme","seat":"A1"}`)
		require.Equal(t, "1\n", p.line(t))
		locus(t, env, "fn", "subscribe", "read", "--raw", count, "--limit", "1", "-k", "box", "--partition", "acme").is(t, "1\n")

		// In the second version, the view has the place in the manifest, and so the code, of a function that refuses.
		const others, view = "function mirror procedure json\nkeyspace mirror\nfunction do procedure raw\ntable box:seats\n", "function read view raw\ntable box:seats\n"
		code, err := os.ReadFile(module)
		require.NoError(t, err)
		second := filepath.Join(t.TempDir(), "second.wasm")
		require.NoError(t, os.WriteFile(second, bytes.ReplaceAll(code, []byte(others+view), []byte(view+others)), 0o600))
		do("fn", "register", "read", second)
		p.says(t, "a change is needed")
		do("fn", "rollback", "read")
		require.Equal(t, "1\n", p.line(t))

		do("fn", "remove", "read")
		status, errs := p.ends()
		require.NotZero(t, status)
		require.Contains(t, errs, `function "read"`)
	})
}
