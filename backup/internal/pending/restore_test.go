//go:build integration

package pending_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/backup/internal/pending"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/locustest"
)

func (s *shop) tasks(ks *client.Keyspace) (out []client.TaskInfo) {
	for task, err := range ks.Tasks(s.ctx, false) {
		require.NoError(s, err)
		out = append(out, task)
	}
	return out
}

func (s *shop) id(name string) ids.KeyspaceID {
	all := must(s.DB.Keyspaces(s.ctx))
	return ids.KeyspaceID(all[slices.IndexFunc(all, func(k client.KeyspaceInfo) bool { return k.Name == name })].ID)
}

func TestTasksKeepTheirStatesAndTickets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		later := func(f client.Func[int, int], key string, n int, delay time.Duration) string {
			return must(f.Later(s.ctx, s.orders.Key([]byte(key)), n, client.Delay(delay))).ID()
		}
		broken := client.NewFunc[int, int]("broken")
		dead := later(broken, "a", 0, 0)
		_, err := broken.Ticket(s.DB, dead).Wait(s.ctx)
		require.ErrorContains(t, err, "out of order")
		later(broken, "b", 0, 0)
		done := later(send, "c", 1, 0)
		waiting := later(send, "d", 2, 2*time.Minute)
		canceled := later(send, "z", 3, time.Hour)
		time.Sleep(40 * time.Second) // the next attempt of "b" is 23 s away
		before := s.tasks(s.orders)
		must(backup.Create(s.ctx, s.DB, s.repo, backup.CreateOptions{Init: true}))

		// In the other cluster the tickets name a keyspace that exists. The second restore leaves them two ids behind.
		other := emptyShop(t)
		require.NoError(t, other.DB.CreateKeyspace(s.ctx, "unrelated", client.KeyspaceOptions{}))
		require.Equal(t, s.id("orders"), other.id("unrelated"))
		result := must(backup.Restore(s.ctx, other.DB, s.repo, "", backup.RestoreOptions{}))
		require.Empty(t, result.Omitted)
		require.EqualValues(t, 4, result.Keyspaces[0].Tasks)
		second := other.tasks(other.orders)[3].ID
		again := must(backup.Create(s.ctx, other.DB, s.repo, backup.CreateOptions{}))
		must(backup.Restore(s.ctx, other.DB, s.repo, again.ID, backup.RestoreOptions{Replace: true}))

		after := other.tasks(other.orders)
		for i := range min(len(before), len(after)) {
			after[i].ID = before[i].ID
		}
		require.Equal(t, before, after)
		require.True(t, must(send.Ticket(other.DB, canceled).Cancel(s.ctx)))
		require.False(t, must(send.Ticket(other.DB, canceled).Cancel(s.ctx)))
		require.True(t, must(other.DB.DiscardTask(s.ctx, dead)))
		for ticket, want := range map[string]int{done: 1, waiting: 2, second: 2} {
			require.Equal(t, want, must(send.Ticket(other.DB, ticket).Wait(s.ctx)))
		}
		_, err = send.Ticket(other.DB, canceled).Wait(s.ctx)
		require.ErrorIs(t, err, client.ErrNoTask)
		other.requireOnce([]string{"1", "2"})
	})
}

func (s *shop) key(keyspace, key string) []byte {
	l := keys.Layout{ID: s.id(keyspace)}
	if keyspace == "totals" {
		l.Partition = keys.PartitionHash
	}
	return l.Encode([]byte(key))
}

func (s *shop) put(records ...*keyrecord.Record) {
	w := pending.NewWriter(s.DB)
	for _, rec := range records {
		require.NoError(s, w.Put(s.ctx, rec))
	}
	require.NoError(s, w.Flush(s.ctx))
}

func TestQ7RestoredWorkWaitsForTheName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		require.NoError(t, s.DB.CreateKeyspace(s.ctx, "restoring-x", client.KeyspaceOptions{}))
		must(client.NewFunc[int, int]("append").Later(s.ctx, s.DB.Keyspace("restoring-x").Key([]byte("task")), 1))
		s.put(outboxRecord(s.key("restoring-x", "a"), s.key("orders", "out"), 2), outboxRecord(s.key("orders", "a"), s.key("restoring-x", "in"), 3))
		for _, names := range [][2]string{{"restoring-x", "restored-x"}, {"restored-x", "x"}} {
			time.Sleep(5 * time.Second)
			require.Empty(t, s.logs(s.DB.Keyspace(names[0])))
			require.Empty(t, s.logs(s.orders))
			require.NoError(t, s.DB.RenameKeyspace(s.ctx, names[0], names[1], client.RenameOptions{}))
		}
		time.Sleep(2 * time.Second)
		require.Equal(t, map[string]string{"task": "1 ", "in": "3 "}, s.logs(s.DB.Keyspace("x")))
		require.Equal(t, map[string]string{"out": "2 "}, s.logs(s.orders))

		// Users fill keyspaces with such a name themselves, to publish them at once.
		require.NoError(t, s.DB.CreateKeyspace(s.ctx, "restored-y", client.KeyspaceOptions{}))
		must(client.NewFunc[int, int]("append").Later(s.ctx, s.DB.Keyspace("restored-y").Key([]byte("task")), 4))
		time.Sleep(time.Second)
		require.Equal(t, map[string]string{"task": "4 "}, s.logs(s.DB.Keyspace("restored-y")))
	})
}

func TestWhatIsLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, locustest.Permissions())
		for _, version := range []uint32{0, 7} {
			task := must((&locuspb.Task{Function: "append", Version: version}).MarshalVT())
			s.put(&keyrecord.Record{Kind: keyrecord.Task, Key: s.key("orders", fmt.Sprint(version)), ID: make([]byte, 24), Revision: 1, Body: task})
		}
		// The message is due only after the backups.
		message := outboxRecord(s.key("orders", "a"), s.key("totals", "a"), 7)
		message.Due = hlc.FromTime(time.Now().Add(time.Second))
		s.put(message)
		id := must(backup.Create(s.ctx, s.DB, s.repo, backup.CreateOptions{Init: true})).ID
		reader := s.User(t, "reader", client.Grant{Permission: client.PermissionRead, Keyspace: "orders"})
		info := must(backup.Create(s.ctx, reader, s.repo, backup.CreateOptions{Keyspaces: []string{"orders"}}))
		require.Regexp(t, "messages: only an administrator", info.Omitted)
		err := feedread.Records(s.ctx, reader, feedread.Request{Span: keys.KeyspaceSpan(s.id("orders")), To: 1}, nil)
		require.ErrorAs(t, err, new(*feedread.NoRecordsError))

		other := emptyShop(t, locustest.Permissions())
		for _, c := range []struct {
			o       backup.RestoreOptions
			omitted string
			tasks   int
			total   string
		}{
			{backup.RestoreOptions{NoJobs: true}, `^\[tasks of keyspace orders: 2 .*--no-jobs.* messages of keyspace totals: 1 .*--no-jobs`, 0, ""},
			{backup.RestoreOptions{Keyspaces: []string{"orders"}, As: map[string]string{"orders": "trial"}}, "orders: 2 .* another name", 0, ""},
			{backup.RestoreOptions{Keyspaces: []string{"orders"}}, "messages of keyspace orders: 1 .* not restored.*orders: 1 .* active version", 2, ""},
			{backup.RestoreOptions{Keyspaces: []string{"totals"}}, `^\[\]$`, 2, "7 "},
		} {
			c.o.Replace = true
			require.Regexp(t, c.omitted, must(backup.Restore(s.ctx, other.DB, s.repo, id, c.o)).Omitted)
			time.Sleep(3 * time.Second)
			require.Len(t, other.tasks(other.orders), c.tasks)
			require.Equal(t, c.total, other.logs(other.totals)["a"])
		}
		require.Empty(t, other.tasks(other.DB.Keyspace("trial")))
	})
}

// The records fill several batches and pages, and their range is split twice after the first page.
func TestW9PagesSurviveSplits(t *testing.T) {
	for _, versions := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newShop(t)
			all, body := keys.KeyspaceSpan(s.id("orders")), must((&locuspb.Task{Argument: make([]byte, 50<<10)}).MarshalVT())
			r, begun := feedread.Request{Span: keys.Span{Start: all.Start, End: s.key("orders", "k4")}}, keyrecord.Frontier{Next: all.Start}
			if versions {
				r.From = hlc.Timestamp(must(s.DB.Now(s.ctx)))
			}
			records := []*keyrecord.Record{
				{Kind: keyrecord.Progress, Key: all.Start, ID: []byte("job"), Revision: 1, Pieces: []keyrecord.Piece{{Span: all, Data: begun.Encode()}}},
			}
			for i := range 40 {
				records = append(records, &keyrecord.Record{Kind: keyrecord.Task, Key: s.key("orders", fmt.Sprint("a", 10+i)), Revision: 1, Body: body})
			}
			s.put(records...)
			r.To = hlc.Timestamp(must(s.DB.Now(s.ctx)))
			var got []string
			require.NoError(t, feedread.Records(s.ctx, s.DB, r, func(c *locuspb.Change) error {
				if got = append(got, string(c.Key)); len(got) == 1 {
					must(s.orders.Split(s.ctx, []byte("a15")))
					must(s.orders.Split(s.ctx, []byte("a30")))
				}
				return nil
			}))
			require.Len(t, got, len(records))
			for _, rec := range records {
				require.Contains(t, got, string(rec.EncodeKey()))
			}

			r.Span = keys.Span{Start: r.Span.End, End: all.End} // the writer has cut the progress at the end of the range
			var rest []keyrecord.Piece
			require.NoError(t, feedread.Records(s.ctx, s.DB, r, func(c *locuspb.Change) error {
				rest = append(rest, must(keyrecord.Decode(c.Key, c.Value)).Pieces...)
				return nil
			}))
			require.Len(t, rest, 1)
			require.Equal(t, r.Span, rest[0].Span)
		})
	}
}

// A restore leaves out an empty keyspace "default", but not one in which a task waits.
func TestTaskInAnEmptyDefaultKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, other := newShop(t), emptyShop(t)
		must(send.Later(s.ctx, s.DB.Keyspace("default").Key([]byte("a")), 1, client.Delay(time.Hour)))
		must(backup.Create(s.ctx, s.DB, s.repo, backup.CreateOptions{Init: true}))
		must(backup.Restore(s.ctx, other.DB, s.repo, "", backup.RestoreOptions{}))
		require.Len(t, other.tasks(other.DB.Keyspace("default")), 1)
	})
}
