package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// withRestored returns a cluster of three nodes with the keyspaces "orders" and "restored-1-orders", which have
// different values of the key k.
func withRestored(t *testing.T) (*fake, *DB) {
	f := newFake(t, 3)
	db := f.open()
	for name, value := range map[string]string{"orders": "old", "restored-1-orders": "restored"} {
		require.NoError(t, db.CreateKeyspace(ctx, name, KeyspaceOptions{}))
		_, err := db.Keyspace(name).Put(ctx, []byte("k"), []byte(value))
		require.NoError(t, err)
	}
	return f, db
}

func idOf(t *testing.T, db *DB, name string) uint32 {
	info, err := db.Keyspace(name).Info(ctx)
	require.NoError(t, err)
	return info.ID
}

// TestProgramsFollowARename: a program that has looked up a keyspace goes on with the one that replaces it, also if the
// nodes that it asks have not heard of the rename yet.
func TestProgramsFollowARename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, db := withRestored(t)
		running := f.open().Keyspace("orders")
		_, err := running.Get(ctx, []byte("k"))
		require.NoError(t, err)
		old := idOf(t, db, "orders")
		stale := proto.CloneOf(f.keyspaces[old])

		err = db.RenameKeyspace(ctx, "restored-1-orders", "orders", RenameOptions{})
		require.ErrorAs(t, err, new(*KeyspaceExistsError))
		require.NoError(t, db.RenameKeyspace(ctx, "restored-1-orders", "orders", RenameOptions{Replace: old}))
		f.mu.Lock()
		for _, n := range f.nodes[:2] {
			n.lags = stale
		}
		f.mu.Unlock()
		f.refuseDropped(0)
		for range 10 {
			outdated := message.Layout(stale)
			running.layout.Store(&outdated)
			item, err := running.Get(ctx, []byte("k"))
			require.NoError(t, err)
			require.Equal(t, "restored", string(item.Value))
		}
	})
}

// TestFirstLookupOfARenamedKeyspace: a program looks a keyspace up for the first time, at a node that has not heard of the
// rename. The operation goes on with the keyspace that has the name, as it does after an older lookup.
func TestFirstLookupOfARenamedKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, db := withRestored(t)
		old := idOf(t, db, "orders")
		stale := proto.CloneOf(f.keyspaces[old])
		require.NoError(t, db.RenameKeyspace(ctx, "restored-1-orders", "orders", RenameOptions{Replace: old}))
		f.refuseDropped(0)
		f.mu.Lock()
		for _, n := range f.nodes {
			n.lags = stale
		}
		refuse := f.intercept
		f.intercept = func(store ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) { // called with the lock held
			for _, n := range f.nodes {
				n.lags = nil
			}
			return refuse(store, r)
		}
		f.mu.Unlock()
		item, err := f.open().Keyspace("orders").Get(ctx, []byte("k"))
		require.NoError(t, err)
		require.Equal(t, "restored", string(item.Value))
	})
}

// TestProgramsFollowSeveralRenames: each time that a program has looked up the keyspace, another one replaces it before the
// program's request arrives.
func TestProgramsFollowSeveralRenames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, db := withRestored(t)
		var next []string
		for _, name := range []string{"restored-2", "restored-3", "restored-4"} {
			require.NoError(t, db.CreateKeyspace(ctx, name, KeyspaceOptions{}))
			next = append(next, name)
		}
		running := f.open().Keyspace("orders")
		_, err := running.Get(ctx, []byte("k"))
		require.NoError(t, err)
		f.refuseDropped(0)
		f.mu.Lock()
		refuse := f.intercept
		f.intercept = func(store ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) { // called with the lock held
			if id, _ := keys.KeyspaceOf(keyOf(r)); len(next) > 0 && !f.keyspaces[id].Dropped {
				f.keyspaces[id].Dropped = true
				f.keyspaces[slices.IndexFunc(f.keyspaces, func(k *locuspb.Keyspace) bool { return k.Name == next[0] })].Name = "orders"
				next = next[1:]
			}
			return refuse(store, r)
		}
		f.mu.Unlock()
		_, err = running.Put(ctx, []byte("k"), []byte("v"))
		require.NoError(t, err)
		require.Empty(t, next)
		item, err := db.Keyspace("orders").Get(ctx, []byte("k"))
		require.NoError(t, err)
		require.Equal(t, "v", string(item.Value))
	})
}

// TestRenameNeedsTheRelease: one node that can pass the request on is enough. If there is none, the error comes at once
// and says so.
func TestRenameNeedsTheRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, db := withRestored(t)
		rename := func() error {
			return db.RenameKeyspace(ctx, "restored-1-orders", "orders", RenameOptions{Replace: idOf(t, db, "orders")})
		}
		for _, n := range f.nodes {
			n.old = true
		}
		began := time.Now()
		err := rename()
		require.ErrorAs(t, err, new(*InvalidArgumentError))
		require.ErrorContains(t, err, "the cluster runs an earlier release, which can't rename keyspaces")
		require.Less(t, time.Since(began), db.o.Timeout)
		f.nodes[1].old = false
		require.NoError(t, rename())
		require.ErrorAs(t, rename(), new(*KeyspaceNotFoundError))
	})
}

func TestRenameRefusesNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, db := withRestored(t)
		for _, names := range [][2]string{{"", "a"}, {"restored-1", ""}, {"restored-1", "a/b"}, {"restored-\xff", "a"}, {"restored-1", strings.Repeat("n", 65)}} {
			err := db.RenameKeyspace(ctx, names[0], names[1], RenameOptions{})
			require.True(t, errors.As(err, new(*InvalidArgumentError)) || errors.As(err, new(*LimitError)), "%q: %v", names, err)
		}
	})
}

// TestRepeatedDrop: the answer to a drop is lost, and a restored keyspace gets the name before the client asks again. The
// second request must not drop that one.
func TestRepeatedDrop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, db := withRestored(t)
		f.dropped = func() error { // called with the lock held
			f.keyspaces[slices.IndexFunc(f.keyspaces, func(k *locuspb.Keyspace) bool { return k.Name == "restored-1-orders" })].Name = "orders"
			return &api.NotDriverError{}
		}
		require.NoError(t, db.DropKeyspace(ctx, "orders"))
		item, err := db.Keyspace("orders").Get(ctx, []byte("k"))
		require.NoError(t, err)
		require.Equal(t, "restored", string(item.Value))
	})
}

// TestStreamsFollowARename: as a scan does, a stream starts over with the keyspace that has replaced its own, or says
// that it was replaced if it has begun.
func TestStreamsFollowARename(t *testing.T) {
	for _, c := range []struct {
		stream string
		begun  bool
	}{{"map", false}, {"map", true}, {"rows", false}, {"rows", true}, {"tasks", true}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, db := withRestored(t)
				ks, old := f.open().Keyspace("orders"), idOf(t, db, "orders")
				for _, key := range []string{"l", "m"} {
					_, err := ks.Put(ctx, []byte(key), nil)
					require.NoError(t, err)
				}
				gone := &api.KeyspaceNotFoundError{Name: fmt.Sprint("#", old)}
				isOld := func(s *locuspb.Span) bool { return keys.KeyspaceSpan(ids.KeyspaceID(old)).Contains(s.GetStart()) }
				replace := sync.OnceFunc(func() {
					assert.NoError(t, db.RenameKeyspace(ctx, "restored-1-orders", "orders", RenameOptions{Replace: old}))
				})
				f.mu.Lock()
				f.onPage = func(_ *fakeNode, r *locuspb.RunRequest, i int, _ *locuspb.RunResponse) error {
					if !isOld(r.Span) || c.begun && i == 0 {
						return nil
					}
					replace()
					return api.ToStatus(gone)
				}
				f.onRows = func(r *locuspb.QueryRowsRequest, s grpc.ServerStreamingServer[locuspb.QueryRowsResponse]) error {
					first := &locuspb.QueryRowsResponse{Summary: []byte("{}"), Done: !isOld(r.Pipeline.Source.Span)}
					if first.Done {
						return s.Send(first)
					} else if c.begun {
						assert.NoError(t, s.Send(first))
					}
					replace()
					return api.ToStatus(gone)
				}
				f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
					list, page := r.GetTask(), &locuspb.TaskResponse{}
					if list == nil {
						return nil, true
					} else if isOld(list.GetSpan()) && len(list.Id) > 0 {
						return refuse(gone), true
					} else {
						key := (keys.Layout{ID: ids.KeyspaceID(old)}).Encode([]byte("k"))
						if isOld(list.GetSpan()) {
							page = &locuspb.TaskResponse{Tasks: []*locuspb.Task{{Key: key}}, NextKey: key, NextId: []byte{1}}
						}
					}
					return &locuspb.Response{Result: &locuspb.Response_Task{Task: page}}, true
				}
				f.mu.Unlock()
				var err error
				switch c.stream {
				case "map":
					for _, err = range streamKeys.Stream(ctx, ks.All(), struct{}{}, KeyOrder()) {
					}
				case "rows":
					for _, err = range ks.db.QueryRows(ctx, ks.All(), Query{}) {
					}
				case "tasks":
					for _, err = range ks.Tasks(ctx, false) {
						replace()
					}
				}
				if c.begun {
					require.Equal(t, &KeyspaceNotFoundError{Name: "orders", Replaced: true}, err)
				} else {
					require.NoError(t, err)
				}
			})
		})
	}
}
