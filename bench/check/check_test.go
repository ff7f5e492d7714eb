package check

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

var length = flag.Duration("check.time", 3*time.Minute, "TestMutants: how long each run may take to find it")

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

func TestOptions(t *testing.T) {
	require.NoError(t, Options{}.Validate())
	for want, o := range map[string]Options{
		"--time":         {Time: -1},
		"--clients":      {Clients: MaxClients + 1},
		"--rtt":          {RTT: time.Second},
		"--nodes":        {Nodes: 2},
		"--clock-offset": {ClockOffset: time.Second},
		"--join":         {Args: []string{"--join", "127.0.0.1:7400"}},
		"--nemesis":      {Faults: []Fault{"flood"}},
	} {
		require.ErrorContains(t, o.Validate(), want)
	}
}

// TestPace: the clients of a run of one minute are not slowed down, those of an hour are.
func TestPace(t *testing.T) {
	require.Less(t, Options{}.WithDefaults().every(), time.Millisecond)
	long := Options{Time: MaxTime, Clients: MaxClients}.WithDefaults()
	require.InDelta(t, maxOperations, float64(long.Time/long.every())*float64(goroutines*long.Clients), maxOperations/100)
}

// mutant is a bug that the check must find.
type mutant struct {
	name, file string
	breaks     []clustertest.Break
	nemesis    string
	// within is how long the check needs to run to find it, because most violations are found only at the end; 0:
	// -check.time.
	within time.Duration
}

// endlessLease makes a lease valid for as long as its leader believes that it leads. If followers are bound by the
// lease, the old leader usually steps down before they elect another one; otherwise it does not.
var endlessLease = clustertest.Break{Right: "serving && s.vouchedFor(w, o)", Wrong: "serving && s.leaseUntil > 0"}

var mutations = []mutant{
	{"a lease that never ends", "raftstore/read_lease.go", []clustertest.Break{
		endlessLease,
		{Right: "return r.store.opts.Monotonic() < r.raft.heardAt+r.store.opts.electionTimeout()", Wrong: "return false"},
	}, "partition", 0},
	{"a lease that never ends, bound followers", "raftstore/read_lease.go", []clustertest.Break{endlessLease}, "partition", 0},
	{"a lease needs no witness (D15)", "raftstore/read_lease.go", []clustertest.Break{
		{Right: "serving && s.vouchedFor(w, o)", Wrong: "serving && o.Monotonic() < s.leaseUntil"},
	}, "pause,partition", 0},
	{"retried commands run again", "raftstore/eval_batch.go", []clustertest.Break{
		// The second run is not recorded in the session, where an assertion would stop the node.
		{Right: "if prior != nil {", Wrong: "if prior != nil { sess = nil } else if false {"},
	}, "kill,partition", 0},
	{"snapshots read the newest", "raftstore/read.go", []clustertest.Break{
		{Right: "if ts == 0 || ts >= s.applied.TS {", Wrong: "if true {"},
		{Right: "v.at = max(v.at, ts)", Wrong: "if ts != 0 { v.at = ts }"}, // otherwise an assertion stops the nodes first
	}, "transfer", briefly},
	{"a fresh timestamp asks no leaseholder (C2)", "internal/protocol/clientcore/dispatch.go", []clustertest.Break{
		// A new client still asks, because a sink refuses to begin at the timestamp 0.
		{Right: "\t\tc.gather(o)\n", Wrong: "if c.clock == 0 { c.gather(o) } else { c.finish(o, Done{Timestamp: c.clock}) }\n"},
	}, "transfer", briefly},
	{"what an optimistic call has read may have changed (A7)", "raftstore/eval_batch.go", []clustertest.Break{
		{Right: "ok, err := b.validate(c.attempt)", Wrong: "ok, err := true, error(nil)"},
	}, "transfer", briefly},
	{"a transaction commits whatever it has read", "client/transact.go", []clustertest.Break{
		{Right: "tx.request.Reads = append(tx.request.Reads, message.ReadOf(", Wrong: "_ = append(tx.request.Reads, message.ReadOf("},
	}, "transfer", briefly},
	{"a read-only transaction is not checked (T14)", "client/transact.go", []clustertest.Break{
		{Right: "if reads == 0 ||", Wrong: "if reads >= 0 ||"},
	}, "transfer", briefly},
	{"a backfill does not wait for the copies of the definition (T45)", "internal/structures/tables/backfill.go", []clustertest.Break{
		{Right: "\t\terr = t.refreshCopies(ctx, run)\n", Wrong: ""},
	}, "transfer", 0},
	{"a backfilled entry does not expire", "internal/structures/tables/write.go", []clustertest.Break{
		{Right: "put(txn.Write{Expires: expires},", Wrong: "put(txn.Write{},"},
	}, "transfer", 0},
	{"a restore ignores the deletes in the log", "backup/moment.go", []clustertest.Break{
		{Right: "!c.Deleted && !live(item)", Wrong: "!live(item)"},
	}, "transfer", briefly},
	{"a restore leaves out tasks and messages", "backup/restore_tasks.go", []clustertest.Break{
		{Right: "if s.manifest.Pending == nil {", Wrong: "if true {"},
	}, "transfer", briefly},
	{"a restored trigger has no backlog", "backup/internal/jobstate/backlog.go", []clustertest.Break{
		{Right: "r.replayPiece(ctx))", Wrong: "nil)"},
	}, "transfer", briefly},
}

const briefly = 10 * time.Second

// TestMutantsMatch checks that the source still has the lines that TestMutants, which takes minutes, breaks.
func TestMutantsMatch(t *testing.T) {
	for _, m := range mutations {
		clustertest.Overlay(t, m.file, "", m.breaks...)
	}
}

// TestMutants runs "locus check" with binaries that have a bug. It must find each one: exit status 1 and a history.
func TestMutants(t *testing.T) {
	testflag.SoakOnly(t, "builds and runs a binary for each mutation")
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			binary := clustertest.Binary(t, "-overlay", clustertest.Overlay(t, m.file, "", m.breaks...))
			within := m.within
			if within == 0 {
				within = *length
			}
			ctx, cancel := context.WithTimeout(t.Context(), within+5*time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, binary, "check", "--time", within.String(), "--nemesis", m.nemesis, "--output", "json", "--verbose")
			cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
			cmd.Stderr = os.Stderr
			out, err := cmd.Output()
			var exit *exec.ExitError
			require.True(t, errors.As(err, &exit), "it found nothing: %s", out)
			require.Equal(t, 1, exit.ExitCode())
			var s struct {
				Summary
				Violation bool
				Error     string
				History   []string
			}
			require.NoError(t, json.Unmarshal(out, &s), "%s", out)
			require.True(t, s.Violation, s.Error)
			require.NotEmpty(t, s.History)
			text, err := os.ReadFile(s.History[0])
			require.NoError(t, err)
			t.Logf("after %.1f s: %s\n%.1500s", s.Seconds, s.Error, text)
		})
	}
}

// A prefix without a writer would count as a range that takes no writes.
func TestEachPrefixHasAWriter(t *testing.T) {
	for clients := 1; clients <= MaxClients; clients++ {
		require.GreaterOrEqual(t, clients*writersOfEach(clients), prefixes)
	}
}
