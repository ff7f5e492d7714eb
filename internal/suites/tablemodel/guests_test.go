//go:build integration

package tablemodel

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/suites/tablemodel/testdata/interpreter"
	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

const testdata = "internal/suites/tablemodel/testdata"

// The guests are named "procedure" and "app". Each has a procedure "write" and a view "read", and an app also has
// such a pair of confined functions for each type of partition.
func TestPathsOfGuests(t *testing.T) {
	builders := []struct {
		name  string
		build func(t *testing.T, guest string) []byte
	}{
		{"Go", func(t *testing.T, guest string) []byte { return goguest.Module(t, testdata+"/"+guest) }},
		{"released Go", buildReleasedGo},
		{"TypeScript", func(t *testing.T, guest string) []byte {
			return buildTypeScript(t, clustertest.Binary(t), guest)
		}},
		{"released TypeScript", func(t *testing.T, guest string) []byte {
			return buildTypeScript(t, clustertest.Released(t), guest)
		}},
	}
	for _, b := range builders {
		for _, guest := range []string{"procedure", "app"} {
			t.Run(b.name+" "+guest, func(t *testing.T) {
				checkFunctions(t, functions{module: b.build(t, guest), app: guest == "app"})
			})
		}
	}
}

func TestPathsOfNativeFunctions(t *testing.T) {
	read := func(_ context.Context, r txn.Reader, s interpreter.Step) (interpreter.Outcome, error) {
		if s.Detour {
			if _, _, err := r.Get("default", []byte("far")); err != nil {
				return interpreter.Outcome{}, err
			}
		}
		return interpreter.In(r).Run(s)
	}
	write := func(ctx context.Context, tx txn.Tx, s interpreter.Step) (interpreter.Outcome, error) {
		return read(ctx, tx, s)
	}
	keyspaces := udf.Keyspaces("model*", "box*", "default")
	checkFunctions(t, functions{},
		locustest.Functions(udf.Inline(udf.Procedure("write", write, keyspaces)), udf.View("read", read, keyspaces)))
}

func buildReleasedGo(t *testing.T, guest string) []byte {
	sources := clustertest.ReleasedSources(t)
	require.NoError(t, os.RemoveAll(filepath.Join(sources, testdata)))
	require.NoError(t, os.CopyFS(filepath.Join(sources, testdata), os.DirFS("testdata")))
	runIn(t, sources, "env", "GOOS=wasip1", "GOARCH=wasm",
		"go", "build", "-buildmode=c-shared", "-trimpath", "-ldflags=-s -w -buildid=",
		"-o", "guest.wasm", "./"+testdata+"/"+guest)
	return readFile(t, filepath.Join(sources, "guest.wasm"))
}

// buildTypeScript builds a guest with the SDK that is in a binary.
func buildTypeScript(t *testing.T, locus, guest string) []byte {
	testflag.Program(t, "npm")
	project := filepath.Join(t.TempDir(), "model")
	runIn(t, filepath.Dir(project), locus, "fn", "new", "--lang", "ts", "model")
	require.NoError(t, os.CopyFS(project, os.DirFS("testdata/typescript")))
	runIn(t, project, "npm", "install", "--omit=dev", "--prefer-offline", "--no-audit", "--no-fund")
	runIn(t, project, locus, "fn", "build", guest+".mjs", "--to", "guest.wasm")
	return readFile(t, filepath.Join(project, "guest.wasm"))
}

func runIn(t *testing.T, dir string, command ...string) {
	program := exec.CommandContext(t.Context(), command[0], command[1:]...)
	program.Dir = dir
	out, err := program.CombinedOutput()
	require.NoError(t, err, "%v\n%s", command, out)
}

func readFile(t *testing.T, path string) []byte {
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	return content
}

// functions is the path through a procedure and a view.
type functions struct {
	*world
	module []byte // nil for native functions
	app    bool
	away   bool // each call reads a key outside its home range
}

func checkFunctions(t *testing.T, f functions, options ...locustest.Option) {
	// A node stops trying a function at home once its calls keep leaving, so the scenarios that must stay come first.
	var all []scenario
	for _, s := range scenarios() {
		switch {
		case s.inOneKeyspace():
			all = slices.Insert(all, 0, s)
		case !f.app || s.name != "plain":
			all = append(all, s)
		}
	}

	for _, place := range []string{"at home", "away"} {
		t.Run(place, func(t *testing.T) {
			checkPath(t, all, func(w *world) (runner, func(scenario)) {
				f.world = w
				f.away = place == "away"
				f.install()
				return f.run, f.checkWay()
			}, options...)
		})
	}
}

func (f functions) install() {
	ctx := f.t.Context()
	switch {
	case f.app:
		require.NoError(f.t, locustest.Deploy(ctx, f.db, "box", f.module))
		require.Equal(f.t, "null", string(f.door.ask("DELETE /v1/tables/box:rows", nil)))
	case f.module != nil:
		_, err := f.db.RegisterModule(ctx, f.module)
		require.NoError(f.t, err)
	}

	// A function of an app can leave its home only for another range of the app.
	if f.app && f.away {
		_, err := f.db.Keyspace("box").Split(ctx, txn.Prefix([]byte(appfmt.Reserved)).End)
		require.NoError(f.t, err)
	}
}

// run calls the view for a step that only reads, and otherwise the procedure.
func (f functions) run(s scenario, st step) (raw, error) {
	name := "write"
	if st.onlyReads() {
		name = "read"
	}
	st.Detour = f.away
	if !f.app {
		keyspace, _, _ := strings.Cut(s.table, ":")
		home := f.db.Keyspace(keyspace).Home([]byte(appfmt.Reserved))
		return client.NewFunc[step, raw](name).Call(f.t.Context(), home, st)
	}

	if st.Partition != nil {
		name += "_" + s.keyType
	} else if s.confined {
		f.checkConfined(s, st)
	}
	st.Table = ":rows"
	return client.NewFunc[step, raw](name).Call(f.t.Context(), f.db.App("box"), st)
}

// checkConfined checks that the confined functions cannot run a step that scans the whole table.
func (f functions) checkConfined(s scenario, st step) {
	st.Table = ":rows"
	st.Partition = s.steps[1].Partition
	for _, name := range []string{"read_", "write_"} {
		_, err := client.NewFunc[step, raw](name+s.keyType).Call(f.t.Context(), f.db.App("box"), st)
		require.ErrorContains(f.t, err, "it is confined to the partition")
	}
}

// checkWay returns a check of where the calls of a scenario have finished.
func (f functions) checkWay() func(scenario) {
	meters := make(map[string]func() (int, int))
	for _, name := range []string{"read", "write"} {
		meters[name] = f.meter(func(function string) bool { return strings.Contains(function, name) })
	}

	return func(s scenario) {
		for name, used := range meters {
			atHome, away := used()
			report := fmt.Sprintf("%v: %d calls of %s at home, and %d away", s, atHome, name, away)
			f.t.Log(report)
			switch {
			case f.away || s.name == "plain":
				assert.True(f.t, atHome == 0 && away > 0, report)
			case s.inOneKeyspace():
				assert.Greater(f.t, atHome, away, report) // a large call can exceed the limits at home
			}
		}
	}
}
