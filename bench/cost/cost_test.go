package cost

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOptions(t *testing.T) {
	require.NoError(t, Defaults().Validate())
	require.ErrorContains(t, Options{Operations: 1}.Validate(), "--operations 1")
	require.ErrorContains(t, Options{Operations: MinOperations, Only: "scan"}.Validate(), "matches no workload")
	require.Len(t, Options{Only: "put, 64"}.columns(), 1)
}

func TestLoadRefusesOtherFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "other.json")
	require.NoError(t, os.WriteFile(file, []byte(`{"a":1}`), 0o600))
	_, err := Load(file)
	require.ErrorContains(t, err, "is no output of")
}
