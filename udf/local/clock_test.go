//go:build integration

package local

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/internal/testutil/goguest"
)

// Go's garbage collector reads the wall clock too, which must not cause a warning.
func TestClockOfGoGuests(t *testing.T) {
	module := goguest.Module(t, "udf/wasm/testdata/clock_go")
	for read, want := range map[string][]string{"true": {warning.Clock}, "false": nil} {
		report, err := Run(t.Context(), module, Options{Argument: []byte(read)})
		require.NoError(t, err)
		require.Equal(t, want, report.Logs, read)
	}
}
