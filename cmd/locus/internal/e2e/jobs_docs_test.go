//go:build integration

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/server/doors/doctest"
)

func TestJobsPage(t *testing.T)     { playPage(t, "guide/jobs.md") }
func TestDataflowPage(t *testing.T) { playPage(t, "guide/dataflow.md") }
func TestImportPage(t *testing.T)   { playPage(t, "guide/import.md") }

// playPage runs the commands of a page in docs.
func playPage(t *testing.T, name string) {
	t.Parallel()
	script, want, err := doctest.Script("../../../../docs/" + name)
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.Symlink(os.Args[0], filepath.Join(dir, "locus")))
	c := exec.Command(testflag.Program(t, "bash"), "-c", script)
	c.Dir = dir
	c.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "LOCUS_ADDR="+node(t)["LOCUS_ADDR"], asLocus+"=1")
	got, err := c.Output()
	require.NoError(t, err)
	require.Equal(t, want, withoutProgress(string(got)))
}
