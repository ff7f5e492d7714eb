//go:build integration

package seams

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/server/doors/doorstest"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// column is something that happens to all rows at once. Each row may act between begin and end; see cell.event.
type column struct {
	name        string
	nodes       int // 0: one
	permissions bool
	tokenTTL    time.Duration // 0: for ever
	configure   func(w *world, o *server.Options)
	begin, end  func(w *world) // begin may be nil

	// refuses says that the requests of the rows' clients fail between begin and end; on a full disk, only those that add
	// data. In all other columns they work until end is called.
	refuses bool
	// full says that only the requests that add data fail, and those of world.admin too.
	full bool
	// rewinds says that end undoes what was written since begin, and empties that it removes all data.
	rewinds, empties bool
}

// refusalTime is the least time for which a passing refusal lasts. It is well above a client's default timeout. A row
// that takes longer meanwhile prolongs the refusal for all others.
const refusalTime = 30 * time.Second

// restore is "locus backup create" and then "locus restore --replace".
var restore = &column{name: "restore", rewinds: true, begin: (*world).backUp, end: (*world).restore}

// rename gives the name of each keyspace to another, empty one.
var rename = &column{name: "rename", empties: true, end: func(w *world) {
	for _, c := range w.cells {
		filling, complete := backup.Unfinished+c.row.name, backup.Unnamed+c.row.name // no other names can be changed
		w.createKeyspace(c.row, filling)
		var renames []client.Rename
		for _, suffix := range c.row.suffixes() {
			require.NoError(w.t, w.admin().RenameKeyspace(w.t.Context(), filling+suffix, complete+suffix, client.RenameOptions{}))
			old, err := w.admin().Keyspace(c.row.name + suffix).Info(w.t.Context())
			require.NoError(w.t, err)
			renames = append(renames, client.Rename{From: complete + suffix, To: old.Name, Options: client.RenameOptions{Replace: old.ID}})
		}
		require.NoError(w.t, failure(w.admin().ReplaceKeyspaces(w.t.Context(), renames...)))
	}
}}

// recreate drops each keyspace and creates it again. For some milliseconds, no keyspace has the name.
var recreate = &column{name: "recreate", empties: true, end: func(w *world) {
	for _, c := range w.cells {
		if c.row.keyspace.Protected {
			require.NoError(w.t, tableclient.DropNamed(w.t.Context(), w.admin(), c.row.name+":*"))
		} else {
			require.NoError(w.t, w.admin().DropKeyspace(w.t.Context(), c.row.name))
		}
		w.createKeyspace(c.row, c.row.name)
	}
}}

// flush sends FLUSHDB to a Redis frontend of each keyspace.
var flush = &column{name: "flush", empties: true, end: func(w *world) {
	pool := doorstest.Connect(w.t, client.Options{Addrs: w.cluster.Addrs()})
	defer pool.Close()
	for _, c := range w.cells {
		door, listener := redisdoor.New(redisdoor.Options{Client: pool, Keyspace: c.row.name}), simnet.Listen(w.t)
		go func() { assert.NoError(c, door.Serve(listener)) }()
		defer door.Close(w.t.Context())
		conn, err := w.cluster.Dial(w.t.Context(), listener.Addr().String())
		require.NoError(w.t, err)
		defer conn.Close()
		_, err = io.WriteString(conn, "*1\r\n$7\r\nFLUSHDB\r\n")
		require.NoError(w.t, err)
		answer, err := bufio.NewReader(conn).ReadString('\n')
		require.NoError(w.t, err)
		if c.row.keyspace.Protected {
			assert.Contains(c, answer, "protected table")
		} else {
			assert.Equal(c, "+OK\r\n", answer)
		}
	}
}}

// recovery loses two of three nodes for good, and runs "locus recover". The survivor is cut off from them before, so it
// lacks the last acknowledged writes.
var recovery = &column{
	name: "recover", nodes: 3, rewinds: true,
	begin: func(w *world) {
		require.NoError(w.t, w.cluster.WaitHealthy(w.t.Context()))
		w.cluster.Partition(w.cluster.Nodes[0])
		time.Sleep(10 * time.Second) // for the elections
	},
	end: func(w *world) {
		// A survivor that leads the quiesced range appends the first write to its log before the client turns to the others.
		for _, key := range []string{"rerouted", "lost"} {
			_, err := w.admin().Keyspace("default").Put(w.t.Context(), []byte(key), nil)
			require.NoError(w.t, err)
		}
		var lost []client.StoreID
		for _, n := range w.cluster.Nodes[1:] {
			lost = append(lost, client.StoreID(n.StoreID()))
			w.cluster.Link(n, w.cluster.Nodes[0]).Drop() // or the network would deliver what it has held back
			n.Crash()
			w.cluster.Link(w.cluster.Nodes[0], n).Drop() // or Heal would deliver the writes that the survivor must lack
		}
		w.cluster.Heal()
		plan, err := w.admin().PlanRecovery(w.t.Context(), lost...)
		require.NoError(w.t, err)
		require.NoError(w.t, w.admin().ApplyRecovery(w.t.Context(), plan, nil))
		_, err = w.admin().Keyspace("default").Get(w.t.Context(), []byte("lost"))
		require.ErrorIs(w.t, err, client.ErrNotFound, "the survivor has the last writes")
	},
}

// rebuild deletes all data, starts a new cluster at the same addresses, and restores a backup into it.
var rebuild = &column{name: "rebuild", rewinds: true, begin: (*world).backUp, end: func(w *world) {
	ctx, node := simnet.Context(w.t), w.cluster.Nodes[0]
	require.NoError(w.t, w.admin().Close())
	require.NoError(w.t, node.Stop(ctx))
	require.NoError(w.t, os.RemoveAll(node.Options.Data))
	require.NoError(w.t, node.Restart(ctx))
	w.reopenAdmin()
	w.restore()
}}

// minFree is more than the reserve of a node, which counts as free space.
const minFree = 1 << 40

// fullDisk leaves less than --min-free-bytes on the disk for a while. It refuses the puts of world.admin too.
var fullDisk = &column{
	name: "full-disk", refuses: true, full: true,
	configure: func(w *world, o *server.Options) {
		o.MinFreeBytes = minFree
		w.host(o).SetFreeBytes(2 * minFree)
	},
	begin: func(w *world) { w.setFreeBytes(minFree/2, true) },
	end: func(w *world) {
		time.Sleep(refusalTime - time.Since(w.begunAt))
		w.setFreeBytes(2*minFree, false)
	},
}

// quota gives the keyspace of each row a quota of one byte for a while.
var quota = &column{
	name: "quota", refuses: true, full: true,
	begin: func(w *world) {
		time.Sleep(3 * time.Second) // until the sizes are reported
		w.setQuotas(1)
	},
	end: func(w *world) {
		time.Sleep(refusalTime - time.Since(w.begunAt))
		w.setQuotas(1 << 30)
	},
}

// rateLimit allows each user one request a second for a while, and another program of the user takes that one.
var rateLimit = &column{
	name: "rate-limit", permissions: true, refuses: true,
	begin: func(w *world) {
		w.limitRequests(1)
		ctx, cancel := context.WithCancel(w.t.Context())
		var rivals sync.WaitGroup
		w.t.Cleanup(func() { cancel(); rivals.Wait() })
		for _, c := range w.cells {
			ks := w.cluster.User(w.t, c.row.name).Keyspace(c.row.name)
			rivals.Go(func() {
				// Each request arrives exactly when the next one is allowed, and so before any that was told to wait.
				for !closed(w.over) && retry.Sleep(ctx, time.Second-2*simnet.DefaultDelay) == nil {
					_, _ = ks.Get(ctx, []byte("rival")) // only its cost matters
				}
			})
		}
		time.Sleep(10 * time.Second) // until the rivals have found their rhythm
	},
	end: func(w *world) {
		time.Sleep(refusalTime - time.Since(w.begunAt))
		w.limitRequests(0)
	},
}

// revokedGrant takes all grants from each user, for good.
var revokedGrant = &column{name: "revoked-grant", permissions: true, end: func(w *world) {
	for _, c := range w.cells {
		for _, g := range c.row.allGrants() {
			_, err := w.admin().Auth().Revoke(w.t.Context(), c.row.name, g)
			require.NoError(w.t, err)
		}
	}
}}

// endedActivity is "locus activity end" for the watches, subscriptions, holds and connections of each user.
var endedActivity = &column{name: "ended-activity", permissions: true, end: func(w *world) {
	for _, kind := range []client.ActivityKind{client.ActivityWatch, client.ActivitySubscription, client.ActivityHold, client.ActivityConnection} {
		for _, c := range w.cells {
			r, err := w.admin().Activities(w.t.Context(), client.ActivityFilter{Owner: c.row.name, Kind: kind})
			require.NoError(w.t, err)
			for _, a := range r.Activities {
				_, err := w.admin().EndActivities(w.t.Context(), a.ID)
				require.NoError(w.t, err)
			}
		}
	}
}}

// tokenTTL is the time that the rows have until the end of expiredToken begins.
const tokenTTL = 90 * time.Second

// expiredToken lets the token of each user expire. The programs get no new one.
var expiredToken = &column{name: "expired-token", permissions: true, tokenTTL: tokenTTL, end: func(w *world) {
	for _, c := range w.cells {
		_, err := c.db.Auth().WhoAmI(w.t.Context())
		require.NoError(w.t, err, "the rows need longer than tokenTTL")
	}
	time.Sleep(tokenTTL)
}}

// merge merges all ranges of each row's keyspace. A range must be at rest for the retention window before, so a row has to
// leave a few seconds between its writes.
var merge = &column{
	name:      "merge",
	configure: func(_ *world, o *server.Options) { o.Retention = 2 * time.Second },
	end: func(w *world) {
		var merging sync.WaitGroup
		for _, c := range w.cells {
			merging.Go(func() {
				c.eventually("the ranges have merged", func() bool {
					ranges, err := c.adminKeyspace().Ranges(w.t.Context())
					require.NoError(c, err)
					if len(ranges) > 1 {
						if err := w.admin().MergeRange(w.t.Context(), ranges[0].ID); !errors.As(err, new(*client.InvalidArgumentError)) {
							require.NoError(c, err)
						}
					}
					return len(ranges) == 1
				})
			})
		}
		merging.Wait()
	},
}

// erasure is "locus erase" on a node with compression. No row may keep it from ending.
var erasure = &column{
	name:      "erasure",
	configure: func(_ *world, o *server.Options) { o.Retention, o.Compression = time.Minute, "snappy" },
	end: func(w *world) {
		e, err := w.admin().Erase(w.t.Context())
		require.NoError(w.t, err)
		for began := time.Now(); e.ErasedBefore == 0; time.Sleep(10 * time.Second) {
			require.Less(w.t, time.Since(began), 75*time.Minute, "%+v", e) // some results are kept for an hour
			status, err := w.admin().Status(w.t.Context())
			require.NoError(w.t, err)
			e = status.Erasure
		}
	},
}

// dayApart cuts the rows' programs off for a day, while world.admin can still write. The node runs at both ends of that
// day, so the programs return to a cluster that has ended their sessions and timed holds. It keeps old versions for the
// sink and the continuous backup, so the other readers lose theirs only if they run without those rows.
//
// Waiting clients would cost minutes of CPU in a fake day. So only minutes of it pass, and the wall clocks of the hosts
// skip the rest. The programs' timers and time.Now miss that part, much as if their machine had been suspended.
var dayApart = &column{
	name: "day-apart", refuses: true,
	begin: func(w *world) {
		network, node := simnet.Of(w.t), w.host(&w.cluster.Nodes[0].Options)
		network.Cut(w.programs, node)
		network.Cut(node, w.programs)
	},
	end: func(w *world) {
		ctx, node := simnet.Context(w.t), w.cluster.Nodes[0]
		time.Sleep(refusalTime - time.Since(w.begunAt))
		require.NoError(w.t, w.admin().Close())
		require.NoError(w.t, node.Stop(ctx))
		for _, host := range []*simnet.Host{w.host(&node.Options), w.programs, simnet.Of(w.t).Clients()} {
			host.SetClockOffset(24 * time.Hour)
		}
		require.NoError(w.t, node.Restart(ctx))
		w.reopenAdmin()
		time.Sleep(2 * time.Minute)
		simnet.Of(w.t).Heal(w.programs, w.host(&node.Options))
	},
}

func (w *world) backUp() {
	var err error
	w.repository, err = backup.Open(filepath.Join(w.t.TempDir(), "backups"), backup.Options{})
	require.NoError(w.t, err)
	_, err = backup.Create(w.t.Context(), w.admin(), w.repository, backup.CreateOptions{Init: true})
	require.NoError(w.t, err)
}

func (w *world) restore() {
	_, err := backup.Restore(w.t.Context(), w.admin(), w.repository, "", backup.RestoreOptions{Replace: true, ResumeJobs: true})
	require.NoError(w.t, err)
}

func (w *world) reopenAdmin() {
	ctx := simnet.Context(w.t)
	db, err := client.Open(ctx, client.Options{Addrs: w.cluster.Addrs(), Timeout: patience / 2})
	require.NoError(w.t, err)
	w.cluster.DB = db
	require.NoError(w.t, w.cluster.WaitHealthy(ctx))
}

// setFreeBytes changes the free space of the node's disk, and waits until puts are refused or accepted.
func (w *world) setFreeBytes(free uint64, refused bool) {
	w.host(&w.cluster.Nodes[0].Options).SetFreeBytes(free)
	require.Eventually(w.t, func() bool {
		_, err := w.admin().Keyspace("default").Put(w.t.Context(), []byte("probe"), nil)
		return errors.As(err, new(*client.DiskFullError)) == refused
	}, patience, 100*time.Millisecond)
}

func (w *world) setQuotas(bytes uint64) {
	for _, c := range w.cells {
		require.NoError(w.t, w.admin().AlterKeyspace(w.t.Context(), c.row.name, client.KeyspaceChange{Quota: &bytes}))
	}
}

func (w *world) limitRequests(perSecond uint64) {
	for _, c := range w.cells {
		_, err := w.admin().Auth().SetLimits(w.t.Context(), c.row.name, client.UserLimits{RequestsPerSecond: perSecond})
		require.NoError(w.t, err)
	}
}
