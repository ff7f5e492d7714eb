//go:build integration

package scaffold

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/guestcache"
	"github.com/locuskv/locus/udf/local"
)

// build runs a project's build script. The tests that build Go do not run beside each other, because with an empty
// build cache each of them would compile and vet the same standard library.
func build(t *testing.T, dir, language string) {
	t.Helper()
	testflag.Program(t, "sh")
	switch language {
	case "c":
		testflag.Program(t, "clang")
		testflag.Program(t, "wasm-ld")
	case "rust":
		if !rustHasTarget("rustc") && !rustHasTarget("/usr/bin/rustc") {
			testflag.Missing(t, "a rustc with the target wasm32-unknown-unknown")
		}
	}
	cmd := exec.Command(filepath.Join(dir, "build.sh"))
	cmd.Dir = t.TempDir() // the script must work from any directory
	// Without a network and without this checkout: a project must build from its own files.
	cmd.Env = append(os.Environ(), "GOPROXY=off", "GOFLAGS=-mod=mod", "CARGO_NET_OFFLINE=true")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func rustHasTarget(rustc string) bool {
	dir, err := exec.Command(rustc, "--print", "target-libdir", "--target", "wasm32-unknown-unknown").Output()
	if err != nil {
		return false
	}
	libs, _ := filepath.Glob(filepath.Join(strings.TrimSpace(string(dir)), "libcore-*.rlib"))
	return len(libs) > 0
}

// TestProjects: a new project builds in each compiled language, and its function runs. It is the same in all of them.
func TestProjects(t *testing.T) {
	t.Parallel()
	for _, language := range []string{"go", "rust", "c"} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "deep", "my-adder")
			_, err := Write(dir, language, "my-adder")
			require.NoError(t, err)
			if language == "go" {
				cmd := exec.Command("go", "test", "./...")
				cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOPROXY=off", "GOFLAGS=-mod=mod", "GOWORK=off")
				out, err := cmd.CombinedOutput()
				require.NoError(t, err, "the project's own test, with the package that the SDK has for tests: %s", out)
			}
			build(t, dir, language)
			module, err := os.ReadFile(filepath.Join(dir, "my-adder.wasm"))
			require.NoError(t, err)

			call := func(arg, value string) (*local.Report, error) {
				return local.Run(context.Background(), module, local.Options{
					Function: "my-adder", Key: []byte("visits"), Argument: []byte(arg),
					CompiledDir: guestcache.Dir(), Records: []local.Record{{Key: []byte("visits"), Value: []byte(value)}},
				})
			}
			report, err := call("5", "37")
			require.NoError(t, err)
			require.Equal(t, udf.KindReadWrite, report.Kind)
			require.Equal(t, "42", string(report.Result))
			require.Equal(t, []local.Write{{Key: []byte("visits"), Value: []byte("42")}}, report.Writes)
			require.EqualValues(t, 64, report.Capabilities.Limits.Result)
			_, err = call("5", "many")
			require.Equal(t, &api.FunctionError{Function: "my-adder", Code: 1, Message: "the key does not hold a decimal number"}, err)
			report, err = call("1", "9223372036854775807")
			require.Equal(t, &api.FunctionError{Function: "my-adder", Code: 2, Message: "the sum has more than 64 bits"}, err)
			require.Empty(t, report.Writes)
			_, err = call(`"five"`, "37")
			var invalid *api.InvalidArgumentError
			require.ErrorAs(t, err, &invalid)

			// The stack has room for the largest value in a local variable, in addition to what the template uses.
			buffer, ok := map[string]struct{ file, small, large string }{
				"c":    {"my-adder.c", "value[LOCUS_DIGITS]", "value[512 << 10]"},
				"rust": {"src/lib.rs", "[0; 32]", "[0; 512 << 10]"},
			}[language]
			if !ok {
				return // Go's stacks grow, and its range function has a test of its own
			}
			totals, err := os.ReadFile(filepath.Join(dir, "totals", "totals.wasm"))
			require.NoError(t, err)
			var sales []local.Record
			for i, amount := range []string{"50", "null", `"7"`, "-8"} {
				sales = append(sales, local.Record{Key: fmt.Append(nil, i), Value: []byte(`{"amount":` + amount + "}")})
			}
			report, err = local.Run(t.Context(), totals, local.Options{Records: sales})
			require.NoError(t, err)
			require.Equal(t, "42", string(report.Result))

			source := filepath.Join(dir, buffer.file)
			text, err := os.ReadFile(source)
			require.NoError(t, err)
			require.Contains(t, string(text), buffer.small)
			require.NoError(t, os.WriteFile(source, []byte(strings.Replace(string(text), buffer.small, buffer.large, 1)), 0o600))
			build(t, dir, language)
			module, err = os.ReadFile(filepath.Join(dir, "my-adder.wasm"))
			require.NoError(t, err)
			report, err = call("5", "37")
			require.NoError(t, err)
			require.Equal(t, "42", string(report.Result))
		})
	}
}

// TestRangeFunctionInGo builds the range function of a new project, and runs it with so many groups that encoding the
// accumulators as JSON would take more fuel than a function has.
func TestRangeFunctionInGo(t *testing.T) {
	dir := t.TempDir()
	_, err := Write(dir, "go", "adder")
	require.NoError(t, err)
	file := filepath.Join(dir, "totals", "main.go")
	source, err := os.ReadFile(file)
	require.NoError(t, err)
	// The result is short here: the fuel is for the accumulators.
	text := strings.NewReplacer("sale, totals, totals]", "sale, totals, [2]int]",
		"(totals, error) { return sums, nil }", `([2]int, error) { return [2]int{len(sums), *sums["LAS/2001-01-01/024999"]}, nil }`).Replace(string(source))
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	build(t, dir, "go")
	module, err := os.ReadFile(filepath.Join(dir, "totals", "totals.wasm"))
	require.NoError(t, err)

	const groups = 25_000
	var records []local.Record
	for i := range groups {
		city := fmt.Sprintf("LAS/2001-01-01/%06d", i)
		records = append(records, local.Record{Key: []byte(city), Value: fmt.Appendf(nil, `{"id":%d,"city":"%s","amount":%d}`, i, city, i-7)})
	}
	for _, ranges := range []int{1, 2} {
		report, err := local.Run(t.Context(), module, local.Options{Function: "totals", Records: records, Parts: ranges, CompiledDir: guestcache.Dir()})
		require.NoError(t, err)
		require.Equal(t, "[25000,24992]", string(report.Result))
	}
}

// TestProcedureInGo: a new project has all that a procedure with tables, queues and locks needs, and so does its test.
func TestProcedureInGo(t *testing.T) {
	dir := t.TempDir()
	_, err := Write(dir, "go", "tickets")
	require.NoError(t, err)
	for _, file := range []string{"main.go", "main_test.go"} {
		text, err := os.ReadFile("../../../../../udf/wasm/testdata/tickets_go/" + file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), text, 0o600))
	}
	test := exec.Command("go", "test", ".")
	test.Dir, test.Env = dir, append(os.Environ(), "GOPROXY=off", "GOFLAGS=-mod=mod", "GOWORK=off")
	out, err := test.CombinedOutput()
	require.NoError(t, err, "%s", out)
	build(t, dir, "go")
}

// TestClusterTestOfAGoApp follows the instructions in the test of a new app, with this checkout as the clone.
// A workspace needs the go.mod files of all dependencies, so it may download a few.
func TestClusterTestOfAGoApp(t *testing.T) {
	dir := t.TempDir()
	_, err := Write(dir, "go-app", "shop")
	require.NoError(t, err)
	root, err := filepath.Abs("../../../../..")
	require.NoError(t, err)

	var out []byte
	for _, args := range [][]string{{"work", "init", ".", root}, {"test", "-v"}} {
		cmd := exec.Command("go", args...)
		cmd.Dir = filepath.Join(dir, "clustertest")
		cmd.Env = append(os.Environ(), "GOWORK=")
		out, err = cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	require.Contains(t, string(out), "--- PASS: TestASeatIsSoldOnce")
}
