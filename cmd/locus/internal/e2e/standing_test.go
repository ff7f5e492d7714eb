//go:build integration

package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd"
	"github.com/locuskv/locus/internal/testutil/goguest"
)

// awaitShown waits until a job fits, and returns it.
func awaitShown(t *testing.T, env map[string]string, id string, fits func(jobcmd.JobJSON) bool) (job jobcmd.JobJSON) {
	t.Helper()
	require.Eventually(t, func() bool {
		job = jobcmd.JobJSON{}
		return json.Unmarshal([]byte(locus(t, env, "job", "show", id, "-o", "json").out), &job) == nil && fits(job)
	}, time.Minute, 50*time.Millisecond)
	return job
}

func TestScheduleCommand(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "schedule", "create", "s", "counter", "1", "--key", "k").fails(t, "--cron and --key")
		locus(t, env, "schedule", "create", "s", "counter", "1", "--key", "k", "--cron", "61 * * * *").fails(t, "61")
		locus(t, env, "schedule", "create", "s", "square", "1", "--key", "k", "--cron", "@daily").fails(t, "pure function")
		require.Contains(t, locus(t, env, "schedule", "create", "s", "counter", "5", "--key", "k", "--cron", "@every 1s").out, "work      schedule: counter\n")
		locus(t, env, "schedule", "create", "s", "counter", "6", "--key", "k", "--cron", "@every 1s").fails(t, "locus job cancel s")
		job := awaitShown(t, env, "s", func(j jobcmd.JobJSON) bool { return j.Visited > 0 })
		require.Equal(t, []any{"schedule", "@every 1s", true}, []any{job.Kind, job.Cron, job.Next != ""})
		locus(t, env, "schedule", "create", "bad", "counter", `"x"`, "--key", "k", "--cron", "@every 1s")
		require.Equal(t, "k", awaitShown(t, env, "bad", func(j jobcmd.JobJSON) bool { return j.Skipped > 0 }).SkippedKeys[0].Key)
		require.Zero(t, awaitShown(t, env, "s", func(jobcmd.JobJSON) bool { return true }).Skipped)
		locus(t, env, "job", "pause", "s").is(t, "")
		locus(t, env, "job", "resume", "s", "--from-now").fails(t, "only a trigger, a window job or a sink")
	})
}

func TestTriggerCommand(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "trigger", "create", "t", "countr").fails(t, "countr")
		locus(t, env, "trigger", "create", "t", "counter", "--where", "").fails(t, "--where is empty")
		locus(t, env, "trigger", "create", "t", "counter", "--prefix", "").fails(t, "--prefix is empty")
		require.Contains(t, locus(t, env, "trigger", "create", "t", "counter", "--prefix", "a").out, "lag       0s\n")
		locus(t, env, "put", "a", "1").is(t, "")
		awaitShown(t, env, "t", func(j jobcmd.JobJSON) bool { return j.Skipped == 1 }) // counter takes a number, and no change
		require.Contains(t, locus(t, env, "job", "show", "t").out, `failed    1 in all ("locus task list -k default --dead" has those that are left)`)

		// One id in 64 began with a dash, and was taken for a flag.
		locus(t, env, "put", "ab", "1").is(t, "")
		awaitShown(t, env, "t", func(j jobcmd.JobJSON) bool { return j.Skipped == 2 })
		var dead []jobcmd.TaskJSON
		require.NoError(t, json.Unmarshal([]byte(locus(t, env, "task", "list", "--dead", "-o", "json").out), &dead))
		require.Regexp(t, "^t.* t", dead[0].ID+" "+dead[1].ID)
		locus(t, env, "task", "cancel", "--all").is(t, "0 tasks\n") // none waits
		locus(t, env, "task", "discard", "--all", dead[0].ID).fails(t, "either ids or --all")
		locus(t, env, "task", "discard", dead[0].ID).is(t, "")
		locus(t, env, "task", "discard", "--all").is(t, "1 task\n")
		locus(t, env, "task", "list", "-o", "json").is(t, "[]\n")
	})
}

// TestCommandsKnowOfStandingJobs: commands that would harm a standing job say so, and status tells of one that stands still.
func TestCommandsKnowOfStandingJobs(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "fn", "register", "sum", goguest.File(t, "examples/guests/go/counter")).code)
		require.Zero(t, locus(t, env, "trigger", "create", "t", "sum", "--prefix", "eu/").code)
		locus(t, env, "expire", "--ttl", "1h").fails(t, "would treat that as new data: t;")
		locus(t, env, "expire", "--ttl", "1h", "--prefix", "eu/de/").fails(t, "new data")
		require.Zero(t, locus(t, env, "expire", "--ttl", "1h", "--prefix", "us/").code)
		require.Zero(t, locus(t, env, "expire", "--ttl", "1h", "--force").code)
		require.Contains(t, locus(t, env, "range", "list").out, "~jobs")

		require.NotContains(t, locus(t, env, "status").out, "jobs")
		require.Zero(t, locus(t, env, "job", "pause", "t").code)
		require.Contains(t, locus(t, env, "status").out, "jobs       paused: t;")
		require.Contains(t, locus(t, env, "status", "-o", "json").out, `"about": "jobs"`)
		require.Contains(t, locus(t, env, "fn", "remove", "sum").err, "pause at their next call: t")
	})
}

func TestWindowCommand(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		create := func(args ...string) answer {
			return locus(t, env, append([]string{"window", "create", "w"}, args...)...)
		}
		create("--size", "1h").fails(t, "--into and --size")
		create("--size", "1h", "--into", "stats").fails(t, "stats")
		locus(t, env, "keyspace", "create", "stats")
		create("--size", "1h", "--into", "default").fails(t, "a keyspace other than its source")
		create("--size", "1500ms", "--into", "stats").fails(t, "whole seconds")
		create("--size", "1h", "--slide", "1s", "--into", "stats").fails(t, "overlap")
		create("--size", "1h", "--lateness", "1h", "--into", "stats").fails(t, "by a field")
		create("--size", "1h", "--into", "stats", "--agg", "sum(").fails(t, "sum(")

		locusWith(t, "a\t{\"at\":\"2001-01-01 10:30\",\"shop\":\"x/y\",\"n\":2}\nb\t{\"at\":\"2001-01-01 10:45\",\"shop\":\"x/y\",\"n\":3}\nc\t{}\n", env, "put", "-").is(t, "")
		create("--size", "1h", "--into", "stats", "--time", "at", "--lateness", "36500d", "--group", "shop", "--agg", "count(), sum(n)", "--existing")
		want := "x%2Fy/2001-01-01T10:00:00Z\t" +
			`{"shop":"x/y","window_start":"2001-01-01T10:00:00Z","window_end":"2001-01-01T11:00:00Z","count()":2,"sum(n)":5}` + "\n"
		require.Eventually(t, func() bool { return locus(t, env, "scan", "-k", "stats").out == want }, time.Minute, 100*time.Millisecond)
		require.Contains(t, locus(t, env, "job", "show", "w").out, "puts      3\ncounted   2\ninvalid   1\n          c: it has no at\n")
		require.Contains(t, locus(t, env, "job", "show", "w").out, "into      stats\noptions   existing, lateness 876000h0m0s\n")

		locus(t, env, "job", "pause", "w").is(t, "")
		locus(t, env, "job", "resume", "w", "--from-now").fails(t, "has not reported lost changes")
		repository := t.TempDir()
		locus(t, env, "backup", "create", repository, "--init", "-k", "stats")
		require.Contains(t, locus(t, env, "restore", repository, "-k", "stats", "--replace", "--no-jobs").err, "job w does not continue")
		require.Eventually(t, func() bool {
			return strings.Contains(locus(t, env, "job", "resume", "w").err, "cancel the job, and create it again")
		}, time.Minute, 100*time.Millisecond)

		require.Contains(t, locus(t, env, "restore", repository, "-k", "stats", "--replace", "--pause-jobs").out, "restored window w on default, paused")
		locus(t, env, "job", "resume", "w").fails(t, "restored from a backup")
		locus(t, env, "delete", "x%2Fy/2001-01-01T10:00:00Z", "-k", "stats").is(t, "")
		locus(t, env, "job", "resume", "w", "--existing").is(t, "")
		require.Eventually(t, func() bool { return locus(t, env, "scan", "-k", "stats").out == want }, time.Minute, 100*time.Millisecond)

		locus(t, env, "backup", "create", repository)
		locus(t, env, "restore", repository, "--resume-jobs", "--no-jobs").fails(t, "can't be combined")
		locus(t, env, "restore", repository, "--replace").fails(t, "keyspace default has the window w: choose")
		require.Contains(t, locus(t, env, "restore", repository, "--replace", "--pause-jobs").out, `paused: "locus job resume w" continues where it was`)
		checked := locus(t, env, "status", "--wait", "--check")
		require.Equal(t, 1, checked.code)
		require.Contains(t, checked.out, `restored jobs wait for "locus job resume" or "locus job cancel" (w)`)
		require.Contains(t, locus(t, env, "restore", repository, "--replace", "--resume-jobs").out, "restored window w on default, running")
		require.Zero(t, locus(t, env, "status", "--wait", "--check").code)
	})
}

func TestWindowCommandNamesMistakes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "keyspace", "create", "stats")
		locus(t, env, "put", "a", `{"order-date":"2001-01-01","shop":"x","total":2}`).is(t, "")
		create := []string{"window", "create", "w", "--into", "stats", "--size", "1h", "--existing", "--lateness", "0",
			"--time", "order-date", "--group", "shpo", "--agg", "sum(totl)"}
		require.EventuallyWithT(t, func(c *assert.CollectT) { // on a busy machine the notes may be left out
			got := locus(t, env, create...)
			for _, note := range []string{"did you mean total?", "did you mean shop?", `did you mean value["order-date"]?`} {
				assert.Contains(c, got.err, note)
			}
			assert.Contains(c, got.out, "lateness 1ms")
			assert.Contains(c, got.out, `that name is written value["order-date"]`)
		}, time.Minute, 100*time.Millisecond)
	})
}

func TestWindowsWithOneKeyspaceOfResults(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "keyspace", "create", "stats")
		create := func(name string) string {
			return locus(t, env, "window", "create", name, "--prefix", name, "--into", "stats", "--size", "1h").err
		}
		require.NotContains(t, create("eu"), "overwrite")
		require.Contains(t, create("us"), "jobs us and eu both write to keyspace stats")
	})
}

// TestJobsOnTheSameKeys: a delete that leaves most records, because another job has put them again, must not look like any other.
func TestJobsOnTheSameKeys(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "keyspace", "create", "stats")
		var records strings.Builder
		for i := range 300 {
			fmt.Fprintf(&records, "a/%03d\t1\n", i)
		}
		locusWith(t, records.String(), env, "put", "-").is(t, "")
		begin := func(id string, args ...string) answer {
			return locus(t, env, append(args, "--prefix", "a/", "--job", id, "--rate", "1", "--detach")...)
		}
		require.Empty(t, begin("e", "expire", "--ttl", "1h").err)
		require.Contains(t, begin("d", "delete").err, "job d (delete) skips the records that job e writes")
		require.Contains(t, locus(t, env, "window", "create", "w", "--into", "stats", "--size", "1h").err, "job w treats them as new data")
		require.NotContains(t, locus(t, env, "delete", "--prefix", "b/").err, "warning")

		locus(t, env, "job", "pause", "d").is(t, "")
		locus(t, env, "put", "a/299", "2").is(t, "")
		locus(t, env, "job", "cancel", "e").is(t, "")
		begin("e", "expire", "--ttl", "1h", "--force").fails(t, "canceled")
		locus(t, env, "job", "rate", "d", "0").is(t, "")
		locus(t, env, "job", "resume", "d").is(t, "")
		require.Regexp(t, `spared +\d+ \(they were written after`, locus(t, env, "delete", "--prefix", "a/", "--job", "d").out)
		require.Contains(t, locus(t, env, "job", "show", "d", "-o", "json").out, `"spared": `)
		require.JSONEq(t, `{"id": "d"}`, begin("d", "delete", "-o", "json").out)
	})
}
