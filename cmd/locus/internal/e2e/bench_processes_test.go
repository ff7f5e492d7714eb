//go:build integration

package e2e

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/functions"
	"github.com/locuskv/locus/bench/load/sidebyside"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/benchcmd"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestBenchFunctions measures the rows that need no nodes, with text and with JSON output.
func TestBenchFunctions(t *testing.T) {
	testflag.SoakOnly(t, "runs a benchmark twice, which the tests of bench/operate run once")
	t.Parallel()
	dir := t.TempDir()
	a := locus(t, nil, "bench", "functions", "--quick", "--rows", "cached,memory", "--dir", dir)
	require.Zero(t, a.code, a.err)
	require.Regexp(t, `(?m)^ +\d+s  cached, alone: `, a.err)
	require.Contains(t, a.out, "\n--quick: these numbers mean nothing\n")
	require.Regexp(t, `(?m)^ +guest in C, metered +[\d,]+ +[\d,]+ +[\d,]+ +records/s$`, a.out)
	require.Regexp(t, `(?m)^ +guest in C +at most 300,000 bytes +-?[\d,]+ bytes +(met|missed)$`, a.out)

	a = locus(t, nil, "bench", "functions", "--quick", "--records", "2000", "--rows", "cached", "--rounds", "2", "-o", "json", "--dir", dir)
	require.Zero(t, a.code, a.err)
	var r functions.Report
	require.NoError(t, json.Unmarshal([]byte(a.out), &r), a.out)
	require.Equal(t, 2000, r.Flights)
	require.True(t, r.Quick)
	require.Len(t, r.Rows, 1)
	require.Len(t, r.Rows[0].Contenders[0].Samples, 2, "what is given goes before --quick")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

// TestBenchWithoutSource: without the source of Locus, the error says that the helper can't be built and what to do.
func TestBenchWithoutSource(t *testing.T) {
	testflag.Program(t, "go")
	t.Chdir(t.TempDir())
	locus(t, nil, "bench", "run", "--workload", "put", "--target", "etcd").fails(t, "run this in its folder, or give a built one with --peers-bin")
}

// fakeEtcd is a helper that prints the reports of bench/peers without measuring anything, so that this module needs no
// etcd. .ci/run runs the real one.
const fakeEtcd = `#!/bin/sh
case $1 in
serve) echo '{"version":"fake","address":"127.0.0.1:1","pid":1}'; exec sleep 1000;;
load) echo '{"keys":500,"seconds":2,"keys_per_second":250}';;
run) echo '{"workload":"x","all":{"ops":10,"ops_per_second":100,"p50_us":1000,"p99_us":2000},"durability":"fake fsync","errors":[{"op":"put","kind":"overloaded","count":7,"example":"too much"}]}';;
esac
`

// endless is a number of rounds that no comparison completes before the test interrupts it.
const endless = "1000"

// startPeers runs "locus bench peers" as a process, with a temporary directory of its own.
func startPeers(t *testing.T, args ...string) (p *exec.Cmd, out, errs io.Reader, tmp string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("looks for its nodes in /proc")
	}
	t.Parallel()
	helper := filepath.Join(t.TempDir(), "peers")
	require.NoError(t, os.WriteFile(helper, []byte(fakeEtcd), 0o700))
	tmp = t.TempDir()
	bin, err := os.Executable()
	require.NoError(t, err)
	p = exec.Command(bin, append([]string{
		"bench", "peers", "--peers-bin", helper, "--rounds", "2", "--duration", "100ms", "--warmup", "0s", "--keys", "500", "--ranges", "1,3",
		"--rows", "put/4,counter/4", "--postgres", "none",
	}, args...)...)
	p.Env = append(os.Environ(), asLocus+"=1", "TMPDIR="+tmp)
	o, err := p.StdoutPipe()
	require.NoError(t, err)
	e, err := p.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, p.Start())
	t.Cleanup(func() {
		if p.ProcessState == nil {
			_ = p.Process.Kill()
			_ = p.Wait()
		}
	})
	return p, o, e, tmp
}

// workingIn returns the processes whose working directory is dir or below it, even if it has been deleted.
func workingIn(t *testing.T, dir string) (pids []string) {
	t.Helper()
	all, err := filepath.Glob("/proc/[0-9]*/cwd")
	require.NoError(t, err)
	for _, link := range all {
		if cwd, err := os.Readlink(link); err == nil && strings.HasPrefix(cwd, dir) {
			pids = append(pids, strings.Split(link, "/")[2])
		}
	}
	return pids
}

func requireCleanedUp(t *testing.T, tmp string) {
	t.Helper()
	left, err := os.ReadDir(tmp)
	require.NoError(t, err)
	require.Empty(t, left)
	require.Empty(t, workingIn(t, tmp))
}

func TestBenchPeers(t *testing.T) {
	p, out, errs, tmp := startPeers(t, "-o", "json", "--rows", "put/4,put/4/1000/zipfian,counter/4")
	words := make(chan string, 1)
	go func() {
		b, _ := io.ReadAll(errs)
		words <- string(b)
	}()
	b, err := io.ReadAll(out)
	require.NoError(t, err)
	said := <-words
	require.NoError(t, p.Wait(), said)
	requireCleanedUp(t, tmp)
	require.Contains(t, said, "round 2 of 2: counter, 4 clients")

	var c sidebyside.Comparison
	require.NoError(t, json.Unmarshal(b, &c))
	require.Len(t, c.Rows, 6, "three rows, 1 and 3 ranges")
	for _, r := range c.Rows {
		require.Len(t, r.Locus.Rates, 2)
		require.Empty(t, r.Locus.Failed)
		require.EqualValues(t, 100, r.Etcd.Rate)
		require.EqualValues(t, 14, r.Etcd.Errors)
		require.InDelta(t, r.Locus.Rate/100, r.Ratio, 1e-9)
	}
	require.Equal(t, "fake", c.Etcd.Version)
	require.Equal(t, "fake fsync", c.Etcd.Durability)
	require.Contains(t, c.Locus.Durability, "fsync")
	require.Positive(t, c.Locus.Loaded)
	require.Len(t, c.Loads, 6, "three contestants, two value sizes")
	require.Equal(t, 1000, c.Loads[5].ValueSize)
	require.Equal(t, 4, c.Summary[0].Rows, "all rows of puts")

	var text strings.Builder
	s := &cli.Env{Streams: cli.Streams{Out: &text}}
	require.NoError(t, benchcmd.PrintComparison(s, &c))
	require.Contains(t, text.String(), "etcd fake: fake fsync\n")
	require.Contains(t, text.String(), "errors of etcd, puts, 4 clients: 14 × put: overloaded, for example: too much\n")
	require.Equal(t, 1, strings.Count(text.String(), "errors of etcd, puts, 4 clients:"), "rows that differ in the ranges share etcd's")
}

// TestBenchPeersInterrupted: a signal in any phase ends the comparison, and no process and no file is left.
func TestBenchPeersInterrupted(t *testing.T) {
	t.Parallel()
	phases := []string{"starting three nodes", "loading 500 keys into locus (3 ranges)", "round 1 of " + endless + ": counter"}
	for _, at := range testflag.Size(phases[2:], phases) {
		t.Run(at, func(t *testing.T) {
			p, out, errs, tmp := startPeers(t, "--rounds", endless)
			r := bufio.NewReader(errs)
			readUntil(t, r, at)
			require.NoError(t, p.Process.Signal(os.Interrupt))
			require.NoError(t, p.Process.Signal(os.Interrupt), "an impatient user")
			rest, err := io.ReadAll(r)
			require.NoError(t, err)
			require.True(t, strings.HasSuffix(string(rest), "interrupted\n"), string(rest))
			_, err = io.Copy(io.Discard, out)
			require.NoError(t, err)
			require.Error(t, p.Wait())
			require.Equal(t, 130, shellStatus(p.ProcessState))
			requireCleanedUp(t, tmp)
		})
	}
}

// TestBenchPeersKilled: the nodes end even if the comparison is killed and can't clean up.
func TestBenchPeersKilled(t *testing.T) {
	testflag.SoakOnly(t, "starts a cluster of processes for a benchmark")
	p, _, errs, tmp := startPeers(t, "--rounds", endless)
	readUntil(t, bufio.NewReader(errs), "round 1")
	require.NotEmpty(t, workingIn(t, tmp))
	require.NoError(t, p.Process.Kill())
	require.Error(t, p.Wait())
	require.Eventually(t, func() bool { return len(workingIn(t, tmp)) == 0 }, time.Minute, 10*time.Millisecond)
}
