// Package e2e tests locus through its command line. A test runs commands in its own process, usually in fake time, or
// runs the test binary as locus if it needs signals, a terminal or a node to kill.
//
// The default run has the tests that need no node, short tests of the main families of commands, the demo and a kill of
// real processes. All other tests have the build tag "integration". They share one package, because each test binary
// takes seconds to link.
package e2e

import (
	"bytes"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf/guestcache"
)

// asLocus is the environment variable that makes the test binary behave as locus, so that tests can run it as a
// process: a node to be killed, a demo to be interrupted. Child processes inherit it.
const asLocus = "LOCUS_TEST_AS_LOCUS"

// parallelTests is low in the default run, whose tests mostly compute in fake time, beside those of other packages.
// Each of their nodes has small files, and takes about 60 MB of disk space.
var parallelTests = 2

func TestMain(m *testing.M) {
	if os.Getenv(asLocus) != "" {
		commands.Main("")
		return
	}
	// Commands subscribe to signals. The first subscription starts goroutines that never end, so it must not be in a bubble.
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt)
	signal.Stop(signals)
	guestcache.Share()
	testflag.Parallel(parallelTests)
	os.Exit(m.Run())
}

// answer is the output and the exit status of a command line.
type answer struct {
	out, err string
	code     int
}

// locus runs a command line in this process.
func locus(t *testing.T, env map[string]string, args ...string) answer {
	t.Helper()
	return locusWith(t, "", env, args...)
}

// locusWith runs a command line with text on standard input.
func locusWith(t *testing.T, in string, env map[string]string, args ...string) answer {
	t.Helper()
	var out, errs bytes.Buffer
	code := commands.Run(simnet.Context(t), args, cli.Streams{
		In: strings.NewReader(in), Out: &out, Err: &errs, HintTime: time.Minute, Getenv: func(k string) string {
			if v, ok := env[k]; ok || k != cli.CompiledDirVariable {
				return v
			}
			return os.Getenv(k)
		},
	})
	return answer{out.String(), errs.String(), code}
}

// node runs a node in this process until the test ends, and returns the environment with its address.
func node(t *testing.T) map[string]string {
	t.Helper()
	return map[string]string{"LOCUS_ADDR": locustest.New(t, locustest.Functions(functions.All()...)).Addrs()[0]}
}

// inFakeTime runs a parallel test in a bubble, where its nodes and commands use a network in memory. The clock starts in
// 2026 instead of 2000, so the dates in the tests' records are in the past, and timestamps have their usual length.
func inFakeTime(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
		test(t)
	})
}

// freeAddress returns an address at which nothing listens. REQUIRES: the test runs in fake time.
func freeAddress(t *testing.T) string { return simnet.Of(t).FreeAddress() }

// progressLine is what a command prints every two seconds of a step. On a busy machine any step may take that long.
var progressLine = regexp.MustCompile(`(?m)^  \S.*: .*[0-9] ?s( left)?\n`)

func withoutProgress(text string) string { return progressLine.ReplaceAllString(text, "") }

// fails checks that a command line failed with one line on the error stream and nothing on standard output.
// TestExitStatus checks the status.
func (a answer) fails(t *testing.T, want string) {
	t.Helper()
	require.NotZero(t, a.code, "exit status")
	require.Empty(t, a.out)
	require.Equal(t, 1, strings.Count(withoutProgress(a.err), "\n"), "one line: %q", a.err)
	require.Contains(t, a.err, want)
}

// is checks that a command line succeeded with this answer and wrote nothing to the error stream.
func (a answer) is(t *testing.T, want string) {
	t.Helper()
	require.Empty(t, withoutProgress(a.err))
	require.Zero(t, a.code, "exit status")
	require.Equal(t, want, a.out)
}

// cobraComplete is cobra's hidden command that the completion scripts call. "__complete" would add descriptions.
const cobraComplete = "__completeNoDesc"
