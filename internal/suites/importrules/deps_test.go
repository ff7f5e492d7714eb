//go:build integration

package importrules

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// The import rules cover only this repository. This test also covers the libraries that the client uses.
func TestTheClientDoesNotLinkOpenTelemetry(t *testing.T) {
	deps, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "github.com/locuskv/locus/client").Output()
	require.NoError(t, err)
	require.Contains(t, string(deps), "google.golang.org/grpc")
	require.NotContains(t, string(deps), "opentelemetry")
}
