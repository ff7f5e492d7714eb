//go:build integration

package local

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/udf/guestcache"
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

// TestExpiry: records live as long as on a node, and counter keeps the expiry of the record that it changes.
func TestExpiry(t *testing.T) {
	now := time.Now()
	o := Options{Function: "counter", Key: []byte("n"), Argument: []byte("1"), Now: now, CompiledDir: guestcache.Dir()}
	for _, c := range []struct {
		left   time.Duration
		result string
		ttl    time.Duration
	}{
		{time.Hour, "42", time.Hour},
		{0, "1", 0},
		{-time.Second, "1", 0},
	} {
		o.Records, o.Expires = records("n", "41"), map[string]time.Time{"n": now.Add(c.left)}
		report, err := Run(ctx, goguest.Module(t, "examples/guests/go/counter"), o)
		require.NoError(t, err)
		require.Equal(t, c.result, string(report.Result))
		require.Equal(t, []Write{{Key: []byte("n"), Value: []byte(c.result), TTL: c.ttl}}, report.Writes)
	}
}
