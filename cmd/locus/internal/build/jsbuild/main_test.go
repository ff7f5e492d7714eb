//go:build integration

package jsbuild

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/udf/local"
)

// scratch has the npm packages, the cache of compiled code, and the projects of all tests.
var scratch string

func TestMain(m *testing.M) {
	var err error
	if scratch, err = os.MkdirTemp("", "jsbuild"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(scratch)
	m.Run()
}

func cacheDir() string { return filepath.Join(scratch, "cache") }

var install = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("npm", "install", "--prefix", scratch, "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund",
		enginePackage+"@"+engineVersion, "zod@4.6.7", "core-js-pure@3.52.0").CombinedOutput()
})

// project returns an empty project below the installed packages.
func project(t testing.TB) string {
	testflag.Program(t, "npm")
	out, err := install()
	require.NoError(t, err, "%s", out)
	dir, err := os.MkdirTemp(scratch, "project")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte("{}"), 0o644))
	return dir
}

// buildSource builds a main.js that has the SDK as sdk.
func buildSource(t testing.TB, source string) (module []byte, log string, err error) {
	entry := filepath.Join(project(t), "main.js")
	require.NoError(t, os.WriteFile(entry, []byte(`import * as sdk from "@locuskv/functions"; `+source), 0o644))
	var logged strings.Builder
	built, err := Build(t.Context(), entry, Options{CacheDir: cacheDir(), Log: &logged})
	return built.Module, logged.String(), err
}

var builtTestdata []byte

// testModule returns the module of testdata. Its tests do not run in parallel.
func testModule(t testing.TB) []byte {
	if builtTestdata == nil {
		dir := project(t)
		require.NoError(t, os.CopyFS(dir, os.DirFS("testdata")))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "names.js"), []byte(`throw "an outdated output of tsc"`), 0o644))
		built, err := Build(t.Context(), filepath.Join(dir, "main.ts"), Options{CacheDir: cacheDir()})
		require.NoError(t, err)
		require.Len(t, built.Inputs, 3)
		builtTestdata = built.Module
	}
	return builtTestdata
}

func run(t testing.TB, function string, o local.Options) (*local.Report, error) {
	o.Function, o.CompiledDir = function, cacheDir()
	return local.Run(t.Context(), testModule(t), o)
}

func records(keysAndValues ...string) (all []local.Record) {
	for i := 0; i < len(keysAndValues); i += 2 {
		all = append(all, local.Record{Key: []byte(keysAndValues[i]), Value: []byte(keysAndValues[i+1])})
	}
	return all
}

func quote(s string) []byte {
	quoted, _ := json.Marshal(s)
	return quoted
}

// onKey runs the body of a read-write function on the key "k".
func onKey(t testing.TB, value, body string) (*local.Report, error) {
	return run(t, "onKey", local.Options{Key: []byte("k"), Records: records("k", value), Argument: quote(body)})
}

// outcome describes the error of a run, or its result, writes and messages.
func outcome(r *local.Report, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	text := string(r.Result)
	for _, output := range r.Outputs {
		text += string(output) + ";"
	}
	for _, w := range r.Writes {
		text += fmt.Sprintf(" %s=%s", w.Key, cmp.Or(string(w.Value), "(none)"))
		if w.TTL != 0 {
			text += " for " + w.TTL.String()
		}
	}
	for _, m := range r.Sent {
		text += fmt.Sprintf(" %s(%s) to %s:%s", m.Function, m.Argument, m.Keyspace, m.Key)
	}
	return text
}
