package features

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestAWebAssemblyRangeFunctionSeesEachRecordOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.register("fieldsum", "examples/guests/c/fieldsum.wasm")
		w.put(`{"delay":21}`)
		w.crashLeaseholder()

		type total struct{ Count, Sum int }
		got, err := client.NewRangeFunc[string, total]("fieldsum").Run(w.ctx, w.ks.All(), "delay")
		require.NoError(t, err)
		require.Equal(t, total{Count: 2, Sum: 42}, got)
	})
}
