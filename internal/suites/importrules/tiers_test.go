package importrules

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each test binary with a node costs seconds to link. The short cluster test of a new feature belongs in one of these
// packages, and its other cluster tests need the tag "integration".
func TestFewDefaultTestsLinkANode(t *testing.T) {
	format := `{{range .Deps}}{{if eq . "` + module + `server" (print "` + module + `server [" $.ImportPath "]")}}{{$.ImportPath}}{{end}}{{end}}`
	out, err := exec.CommandContext(t.Context(), "go", "list", "-C", "../../..", "-tags=", "-test", "-f", format, "./...").Output()
	require.NoError(t, err)
	var linked []string
	for _, line := range strings.Split(string(out), "\n") {
		if tested, ok := strings.CutSuffix(line, ".test"); ok {
			linked = append(linked, strings.TrimPrefix(tested, module))
		}
	}
	require.ElementsMatch(t, []string{
		"cmd/locus/internal/e2e", "internal/suites/features", "server",
		"client", "lock", "locustest", "queue", "rewind", "table", // their examples start a node
	}, linked)
}
