//go:build integration

package conformance

import (
	"testing"

	"github.com/locuskv/locus/internal/testutil/goguest"
)

func TestGo(t *testing.T) {
	conform(t, goguest.Module(t, "udf/wasm/testdata/tickets_go"))
}
