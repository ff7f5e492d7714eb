//go:build integration

package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/testutil/goguest"
)

// TestRightCommandIsNamed: a function that is called as another kind, or in another codec, than it has, is refused with
// the command or flag that fits it.
func TestRightCommandIsNamed(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for name, module := range map[string]string{
			"agg": guestModules + "c/fieldsum.wasm", "sum": guestModules + "c/fixedsum.wasm", "move": guestModules + "c/transfer.wasm",
			"pick": goguest.File(t, "examples/guests/go/find"), "add": goguest.File(t, "examples/guests/go/counter"),
		} {
			require.Zero(t, locus(t, env, "fn", "register", name, module).code)
		}
		for line, want := range map[string]string{
			`call agg`:                    `; use "locus fn run"`,
			`call agg@1 --key a`:          `; use "locus fn run"`,
			`call pick`:                   `; use "locus fn run --stream"`,
			`call find`:                   `; use "locus fn run --stream"`,
			`call add 1`:                  `; add --key`,
			`call move 1`:                 `; add --key and add --raw`,
			`call move 1 --key a`:         `; add --raw`,
			`call square 5 --raw`:         `; leave out --raw`,
			`run pick`:                    `; add --stream`,
			`run pick --raw`:              `; add --stream and leave out --raw`,
			`run agg --stream`:            `; leave out --stream`,
			`run square 5`:                `; use "locus fn call"`,
			`run square 5 --stream --raw`: `; use "locus fn call" and leave out --raw`,
			`run add 1`:                   `; use "locus fn call --key"`,
			`run move x --raw`:            `; use "locus fn call --key"`,
		} {
			a := locus(t, env, append([]string{"fn"}, strings.Fields(line)...)...)
			a.fails(t, want)
			require.True(t, strings.HasSuffix(a.err, want+"\n"), "%s: %s", line, a.err)
			require.Equal(t, cli.StatusFailed, a.code)
		}
		for _, line := range []string{"run agg 7", "run agg@2 --stream", `call add "x" --key a`} { // failures for other reasons
			a := locus(t, env, append([]string{"fn"}, strings.Fields(line)...)...)
			require.NotZero(t, a.code)
			require.NotContains(t, a.err, ";")
		}
	})
}
