//go:build integration

package restoredjobs

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
)

// rewriteExpired writes each of some keys again between its expiry and its removal. The last values do not expire.
func rewriteExpired(w *world, ks *client.Keyspace, group string, keys int) {
	for i := range keys {
		key := fmt.Appendf(nil, "%s/%d", group, i)
		w.ok(ks.Put(w.Context(), key, []byte(`{"n":1}`), client.TTL(time.Millisecond)))
		time.Sleep(2 * time.Millisecond)
		w.ok(ks.Put(w.Context(), key, []byte(`{"n":1}`)))
	}
}

// TestW12ABacklogHasReplacedExpiredRecords: a write over an expired record has it as its previous value exactly if the trigger
// gets expiries. Some of the writes are in the full backup, and the others in the log.
func TestW12ABacklogHasReplacedExpiredRecords(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		names := []string{"with", "without"}
		for _, name := range names {
			w.trigger(name, client.Trigger{Run: "log", Previous: true, NoExpiries: name != "with"})
		}
		sessions := w.trigger("sessions", client.Trigger{Run: "total", Previous: true, Expiries: true})
		w.pause(append(names, "sessions")...)
		rewrite := func(group string) {
			for _, name := range names {
				rewriteExpired(w, w.db.Keyspace(name), group, 2)
			}
		}

		rewrite("g1")
		rewriteExpired(w, sessions, "g1", 2)
		stop := w.follow()
		rewrite("g2")
		rewriteExpired(w, sessions, "g2", 1)
		at := w.now()
		stop()

		copied := newWorld(w.T)
		copied.restore(w, "", backup.RestoreOptions{At: at})
		for _, each := range []*world{w, copied} {
			each.resume(append(names, "sessions")...)
			checkSessions(each)
		}
		for _, name := range names {
			require.Equal(w, w.content(name), copied.content(name), name)
		}
	})
}

// TestW12NoExpiryFromBeforeTheTrigger: the log lacks the removals from before a trigger asked for them. Without a check, the
// restore makes expiry events of those records, which the trigger has never counted.
func TestW12NoExpiryFromBeforeTheTrigger(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		ks := w.keyspace("sessions")
		stop := w.follow()
		fill(w, ks, "g1/", 5, client.TTL(time.Second))
		time.Sleep(time.Minute)

		w.ok(w.db.CreateTrigger(w.Context(), "sessions", client.Trigger{
			On: ks.All(), Run: "total", Previous: true, Expiries: true, Existing: true,
		}))
		w.settle("sessions")
		w.pause("sessions")
		fill(w, ks, "g1/", 3)
		time.Sleep(3 * time.Second)
		at := w.now()
		stop()

		w.restore(w, "", backup.RestoreOptions{At: at})
		w.resume("sessions")
		checkSessions(w)
	})
}

// TestW12AnExistingRecordHadExpired: if the log has all removals, a record without one was still there when the trigger
// began, which has counted it.
func TestW12AnExistingRecordHadExpired(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		ks := w.trigger("sessions", client.Trigger{Run: "total", Where: "n > 1", Expiries: true}) // it only asks for expiries
		stop := w.follow()
		time.Sleep(3 * time.Second)
		fill(w, ks, "g1/", 3, client.TTL(time.Millisecond))
		time.Sleep(2 * time.Millisecond)

		w.ok(w.db.CreateTrigger(w.Context(), "count", client.Trigger{
			On: ks.All(), Run: "total", Previous: true, Expiries: true, Existing: true, Where: "n == 1",
		}))
		w.pause("count")
		require.EqualValues(w, 3, w.status("count").Visited)
		fill(w, ks, "g1/", 3)
		at := w.now()
		stop()

		w.restore(w, "", backup.RestoreOptions{At: at})
		w.resume("count")
		checkSessions(w)
	})
}
