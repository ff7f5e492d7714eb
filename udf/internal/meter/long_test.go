//go:build integration || long

package meter

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tetratelabs/wazero/api"
)

// TestGenerated runs modules that are generated from fixed seeds. FuzzMetering searches for longer.
func TestGenerated(t *testing.T) {
	fast, slow := newRunner(t, compiler()), newRunner(t, interpreter())
	traps, most := 0, 0
	for seed := range uint64(60) {
		src := random(seed)
		plain, _, run := generate(src)
		o, _ := fast.run(plain, "f"+string('0'+run), func(api.Module) {})
		if o.trap != "" {
			traps++
		}
		most = max(most, len(plain))
		checkMetering(t, fast, slow, src)
	}
	require.Less(t, traps, 30, "most modules don't trap")
	require.Greater(t, most, 500)
}
