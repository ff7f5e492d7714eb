//go:build integration

package released

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/protocol/version"
)

// TestReleasesRefuseArrayIndexes: Go programs and modules write index entries themselves. The partition acme has a copy of
// the definition from before the index, and the partition other has none.
func TestReleasesRefuseArrayIndexes(t *testing.T) {
	eachRelease(t, func(t *testing.T, r clustertest.Release, sources string) {
		if version.Number(r.Version) >= version.Views {
			t.Skip("the release has such indexes")
		}
		c := clustertest.New(t, cluster.Options{}, false)
		require.NoError(t, c.Start(t.Context(), 1))
		locus := func(line string) error {
			_, err := c.Command(t.Context(), strings.Fields(line)...)
			return err
		}
		const refusal, accepted = "written by a newer release", "<nil>\n<nil>\n<nil>\n<nil>\n"
		program := r.Program(t, "bench/released/testdata/seats")
		for _, name := range []string{"plain", "box:seats"} {
			require.NoError(t, locus("table create "+name+" --key tenant:string,seat:string"))
			require.Equal(t, accepted, run(t, ".", program, c.Addrs()[0], name))
			require.NoError(t, locus("table alter "+name+" --required seat")) // they could not enforce that either
			require.Equal(t, 4, strings.Count(run(t, ".", program, c.Addrs()[0], name), refusal))
			require.NoError(t, locus("table alter "+name+" --required="))
			require.NoError(t, locus("table add-index "+name+" by-tag=tenant,tags[]:string"))
			require.Equal(t, 4, strings.Count(run(t, ".", program, c.Addrs()[0], name), refusal))
			require.NoError(t, locus("table check "+name))
		}

		run(t, sources, "env", "GOOS=wasip1", "GOARCH=wasm", "go", "build", "-buildmode=c-shared", "-o", "tickets.wasm", "./udf/wasm/testdata/tickets_go")
		require.NoError(t, locus("fn register --timeout 5m "+filepath.Join(sources, "tickets.wasm")))
		const insert = "fn call insert -k box --partition acme --raw B1"
		require.ErrorContains(t, locus(insert), refusal)

		require.NoError(t, locus("table drop-index box:seats by-tag"))
		require.NoError(t, locus(insert))
		require.Equal(t, accepted, run(t, ".", program, c.Addrs()[0], "box:seats"))
	})
}

func TestArrayIndexesNeedTheirVersion(t *testing.T) {
	eachRelease(t, func(t *testing.T, r clustertest.Release, _ string) {
		if version.Number(r.Version) >= version.Views {
			t.Skip("the release has such indexes")
		}
		c := clustertest.New(t, cluster.Options{Binary: r.Binary(t)}, false)
		require.NoError(t, c.Start(t.Context(), 1))
		locus := func(line string) string {
			out, _ := exec.CommandContext(t.Context(), clustertest.Binary(t), strings.Fields(line+" --addr "+c.Addrs()[0])...).CombinedOutput()
			return string(out)
		}
		require.Contains(t, locus("table create t --key id:integer --index by-tag=tags[]:string"), "needs cluster version 17")
		locus("table create t --key id:integer")
		require.Contains(t, locus("table add-index t by-tag=tags[]:string"), "needs cluster version 17")
		require.Contains(t, locus("table alter t --required name"), "needs cluster version 18")
		require.Equal(t, "0\n", locus("table count t"))
	})
}
