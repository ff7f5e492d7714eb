//go:build integration

package e2e

import (
	"encoding/json"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

func TestActivity(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		list := func(t *testing.T, kind string) []client.Activity {
			var r client.ActivityReport
			require.NoError(t, json.Unmarshal([]byte(locus(t, env, "activity", "--kind", kind, "-o", "json").out), &r))
			return r.Activities
		}
		locus(t, env, "put", "k", "v").is(t, "")

		simnet.Step(t, "a restarted watch replaces its hold", func(t *testing.T) {
			dir := t.TempDir()
			for _, file := range []string{"a", "a", "b\x1b[2J", "a"} {
				p := background(t, env, "watching", "watch", "--hold", "1h", "--limit", "1", "--position", filepath.Join(dir, file))
				locus(t, env, "put", "k", "v").is(t, "")
				require.Zero(t, p.wait())
			}
			time.Sleep(time.Second)
			holds := list(t, "hold")
			require.Len(t, holds, 2)
			a := locus(t, env, "activity", "--limit", "2")
			require.Regexp(t, `(?s)^owner +connections +requests/s +queries +calls +watches +holds +jobs\n@\S+ +[1-9] +\d+ +0 +0 +0 +2 +0\n.*hold-.*watch b\\x1b`, a.out)
			require.Contains(t, a.err, "only the first 2 are listed")
			locus(t, env, "activity", "end", "--user", holds[0].Owner, "--kind", "hold").is(t, "ended 2 of 2\n")
			require.Empty(t, list(t, "hold"))
		})

		simnet.Step(t, "a watch says who has ended it", func(t *testing.T) {
			p := background(t, env, "watching", "watch")
			id := list(t, "watch")[0].ID
			locus(t, env, "activity", "end", id).is(t, "ended 1 of 1\n")
			p.says(t, id+` was ended by "@`)
			require.NotZero(t, p.wait())
			a := locus(t, env, "activity", "end", id, "job-none")
			require.NotZero(t, a.code)
			require.Contains(t, a.err, id+", job-none was not found")
		})

		simnet.Step(t, "a job is canceled", func(t *testing.T) {
			require.Zero(t, locus(t, env, "schedule", "create", "yearly", "counter", "1", "--cron", "@yearly", "--key", "n").code)
			locus(t, env, "activity", "end", list(t, "job")[0].ID).is(t, "ended 1 of 1\n")
			require.Empty(t, list(t, "job"))
		})

		locus(t, env, "activity", "--kind", "holds").fails(t, `the kind "holds" is not one of`)
		locus(t, env, "activity", "end", "--kind", "job").fails(t, "both --user and --kind")
	})
}
