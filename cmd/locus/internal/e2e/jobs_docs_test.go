//go:build integration

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/server/doors/doctest"
)

func TestJobsPage(t *testing.T)     { playPage(t, "guide/jobs.md") }
func TestDataflowPage(t *testing.T) { playPage(t, "guide/dataflow.md") }
func TestImportPage(t *testing.T)   { playPage(t, "guide/import.md") }
func TestEventsPage(t *testing.T)   { playPage(t, "guide/events.md") }

// TestQueryPage first imports the flights, as the README does.
func TestQueryPage(t *testing.T) {
	flights, err := filepath.Abs("../../../../examples/flights/data/flights-100k.csv.gz")
	require.NoError(t, err)
	playPageAfter(t, "guide/query.md", "locus keyspace create flights > /dev/null\n"+
		"locus import '"+flights+"' -k flights --key origin/date:10/seq > /dev/null\n")
}

// playPage runs the commands of a page in docs.
func playPage(t *testing.T, name string) { playPageAfter(t, name, "") }

// playPageAfter runs a script that prints nothing, and then the commands of a page. It ignores timestamps.
func playPageAfter(t *testing.T, name, setup string) {
	t.Parallel()
	script, want, err := doctest.Script("../../../../docs/" + name)
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.Symlink(os.Args[0], filepath.Join(dir, "locus")))
	c := exec.Command(testflag.Program(t, "bash"), "-c", setup+script)
	c.Dir = dir
	c.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "LOCUS_ADDR="+node(t)["LOCUS_ADDR"], asLocus+"=1")
	got, err := c.Output()
	require.NoError(t, err)
	timestamp := regexp.MustCompile(`\d{13}\.\d{5}`)
	want = timestamp.ReplaceAllString(want, "TIMESTAMP")
	require.Equal(t, want, timestamp.ReplaceAllString(withoutProgress(string(got)), "TIMESTAMP"))
}
