package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

const restored = keys.RestoredPrefix + "1-orders"

// newRenameBench returns a driver whose records have the keyspaces "default", "orders" (2) and restored (3). Its three
// stores have the newest map.
func newRenameBench(t *testing.T) *dropBench {
	t.Helper()
	b := newDropBench(t)
	b.Stop()
	for id, name := range map[uint32]string{2: "orders", 3: restored} {
		m := putMessage(spaceKey(name), &locuspb.Keyspace{Name: name, Id: id})
		b.rec.records[string(m.Key)] = m.Value
	}
	m := putNumber(keyNextKeyspace, 4)
	b.rec.records[string(m.Key)] = m.Value
	delete(b.rec.records, string(spaceKey("a")))
	return b.successor()
}

// successor stops the driver and returns the bench of the next one, whose map all stores have.
func (b *dropBench) successor() *dropBench {
	b.Stop()
	next := &dropBench{bench: started(b.t, b.rec), clock: b.clock}
	next.has = b.has
	next.takeAll()
	return next
}

func (b *dropBench) takeAll() {
	for s := uint64(1); s <= 3; s++ {
		b.take(s)
		b.take(s)
	}
}

func (b *dropBench) rename(from, to string, replace uint32) {
	b.RenameKeyspace(&locuspb.RenameKeyspaceRequest{From: from, To: to, Replace: replace}, func(err error) { b.done = append(b.done, err) })
}

// names lists the keyspaces of the records as name=id, and the dropped ones as -id.
func (w *world) names() (out []string) {
	for key, value := range w.records {
		var ks locuspb.Keyspace
		switch {
		case recordSpan(prefixKeyspace).Contains([]byte(key)):
			if proto.Unmarshal(value, &ks) != nil || string(spaceKey(ks.Name)) != key || ks.Dropped {
				return []string{fmt.Sprintf("%q has %v", key, &ks)}
			}
			out = append(out, fmt.Sprintf("%s=%d", ks.Name, ks.Id))
		case recordSpan(prefixDropped).Contains([]byte(key)):
			if proto.Unmarshal(value, &ks) != nil || string(droppedKey(ks.Id)) != key || !ks.Dropped {
				return []string{fmt.Sprintf("%q has %v", key, &ks)}
			}
			out = append(out, fmt.Sprintf("-%d", ks.Id))
		}
	}
	slices.Sort(out)
	return out
}

func (b *dropBench) wantNames(want ...string) {
	b.t.Helper()
	if got := b.rec.names(); !slices.Equal(got, want) {
		b.t.Errorf("keyspaces %v, want %v", got, want)
	}
}

// TestRenameWaitsForAll checks that a rename is answered when the last store reports a map with the new name, and that
// a repeated request waits for the same.
func TestRenameWaitsForAll(t *testing.T) {
	b := newRenameBench(t)
	b.rename(restored, "sales", 0)
	b.wantNames("default=1", "orders=2", "sales=3")
	for s := uint64(1); s <= 3; s++ {
		b.want("not all have heard")
		resp := b.take(s)
		if !slices.ContainsFunc(resp.Keyspaces, func(k *locuspb.Keyspace) bool { return k.Name == "sales" && k.Id == 3 }) || resp.NextMs != 1 {
			t.Fatalf("store %d is told %v, next in %d ms", s, resp.Keyspaces, resp.NextMs)
		}
	}
	b.rename(restored, "sales", 0)
	b.beatOf(1)
	b.beatOf(2)
	b.want("two have heard")
	b.beatOf(3)
	b.want("all have heard", nil, nil)
	b.rename(restored, "sales", 0)
	b.want("repeated later", nil, nil, nil)
}

// TestRenameReplaces checks that the keyspace with the new name is dropped in the same write, also if it is "default",
// and that its data is deleted.
func TestRenameReplaces(t *testing.T) {
	for name, id := range map[string]uint32{"orders": 2, "default": 1} {
		t.Run(name, func(t *testing.T) {
			b := newRenameBench(t)
			b.rec.hold = true
			b.rename(restored, name, id)
			if len(b.rec.held) != 1 {
				t.Fatalf("%d writes", len(b.rec.held))
			}
			b.rec.hold = false
			b.rec.held[0]()
			other := map[string]string{"orders": "default=1", "default": "orders=2"}[name]
			want := []string{fmt.Sprintf("-%d", id), other, name + "=3"}
			slices.Sort(want)
			b.wantNames(want...)
			b.takeAll()
			b.want("done", nil)
			if ks, err := b.LookupKeyspace(name); err != nil || ks.Id != 3 {
				t.Errorf("the name leads to %v, %v", ks, err)
			}
			if b.core.cat.dropped[ids.KeyspaceID(id)] == nil {
				t.Error("the data of the old keyspace is not deleted")
			}
		})
	}
}

// TestRenameAcrossTerms checks that the next driver completes a rename, whether the write was made before the term ended
// or not.
func TestRenameAcrossTerms(t *testing.T) {
	for _, written := range []bool{false, true} {
		b := newRenameBench(t)
		b.rec.hold = true
		b.rename(restored, "orders", 2)
		b.rec.hold = false
		if written {
			b.rec.held[0]()
		}
		b.Stop()
		if len(b.done) != 1 || api.CodeOf(b.done[0]) != api.CodeNotDriver {
			t.Fatalf("told %v", b.done)
		}
		next := b.successor()
		next.rename(restored, "orders", 2)
		if !written {
			next.want("not all have heard")
		}
		next.takeAll()
		next.want("done", nil)
		next.wantNames("-2", "default=1", "orders=3")
		if !written {
			b.rec.held[0]() // the write of the first driver arrives late, and is refused
			next.wantNames("-2", "default=1", "orders=3")
		}
	}
}

// TestRepeatedDropSparesARestored checks that a request which was answered, and is repeated because the answer was lost,
// does not drop the keyspace that has got the name since.
func TestRepeatedDropSparesARestored(t *testing.T) {
	b := newRenameBench(t)
	drop := func(name string, id uint32) error {
		var err error
		b.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: name, Id: &id}, func(e error) { err = e })
		b.takeAll()
		return err
	}
	if err := drop("orders", 2); err != nil {
		t.Fatal(err)
	}
	b.rename(restored, "orders", 0)
	b.takeAll()
	for range 2 {
		if err := drop("orders", 2); err != nil {
			t.Errorf("repeated: %v", err)
		}
		wantError[*api.KeyspaceNotFoundError](t, drop("orders", 0)) // there was no keyspace of the name
		wantError[*api.KeyspaceNotFoundError](t, drop(restored, 3)) // it has another name
		wantError[*api.KeyspaceNotFoundError](t, drop("sales", 4))  // there was never one with the id
		b.wantNames("-2", "default=1", "orders=3")
		b = b.successor()
	}
	if err := drop("orders", 3); err != nil {
		t.Error(err)
	}
	b.wantNames("-2", "-3", "default=1")
}

func TestRenameRefuses(t *testing.T) {
	for _, c := range []struct {
		from, to string
		replace  uint32
		want     api.Code
	}{
		{"orders", "orders-old", 0, api.CodeInvalidArgument},
		{"default", "other", 0, api.CodeInvalidArgument},
		{strings.ToUpper(restored[:1]) + restored[1:], "sales", 0, api.CodeInvalidArgument},
		{"restored", "sales", 0, api.CodeInvalidArgument},
		{keys.RestoringPrefix + "2", "sales", 0, api.CodeInvalidArgument},  // it may lack records
		{keys.RestoringPrefix + "2", "orders", 2, api.CodeInvalidArgument}, // the same
		{keys.RestoringPrefix + "2", restored, 3, api.CodeInvalidArgument},
		{restored, keys.RestoredPrefix + "2", 0, api.CodeInvalidArgument},
		{restored, restored, 0, api.CodeInvalidArgument},
		{restored, keys.RestoringPrefix + "2", 0, api.CodeInvalidArgument},
		{restored, "", 0, api.CodeInvalidArgument},
		{restored, "a/b", 0, api.CodeInvalidArgument},
		{restored, "flüge", 0, api.CodeInvalidArgument},
		{"", "sales", 0, api.CodeInvalidArgument},
		{restored, strings.Repeat("n", 65), 0, api.CodeLimit},
		{strings.Repeat(restored, 9), "sales", 0, api.CodeLimit},
		{strings.ToUpper(restored), "sales", 0, api.CodeInvalidArgument},
		{strings.Replace(restored, "orders", "Orders", 1), "sales", 0, api.CodeKeyspaceNotFound},
		{keys.RestoredPrefix + "2", "sales", 0, api.CodeKeyspaceNotFound},
		{keys.RestoredPrefix + "2", "orders", 2, api.CodeKeyspaceNotFound},
		{keys.RestoringPrefix + "2", keys.RestoredPrefix + "2", 0, api.CodeKeyspaceNotFound},
		{keys.RestoringPrefix + "1-orders", restored, 0, api.CodeKeyspaceNotFound},
		{restored, "orders", 0, api.CodeKeyspaceExists},
		{restored, "default", 0, api.CodeKeyspaceExists},
		{restored, "orders", 1, api.CodeKeyspaceExists},
		{restored, "orders", 3, api.CodeKeyspaceExists},
	} {
		b := newRenameBench(t)
		b.rename(c.from, c.to, c.replace)
		if len(b.done) != 1 || api.CodeOf(b.done[0]) != c.want {
			t.Errorf("%q to %q, replacing %d: %v", c.from, c.to, c.replace, b.done)
		}
		b.wantNames("default=1", "orders=2", restored+"=3")
	}
	b := newRenameBench(t)
	b.rename(restored, "Orders", 0) // another name than "orders"
	b.takeAll()
	b.want("names differ in case", nil)
	b.wantNames("Orders=3", "default=1", "orders=2")
	b.CreateKeyspace(&locuspb.CreateKeyspaceRequest{Name: restored}, func(*locuspb.Keyspace, error) {})
	b.rename(restored, "sales", 0)
	if len(b.done) != 2 || api.CodeOf(b.done[1]) != api.CodeUnavailable {
		t.Errorf("while the keyspace is being created: %v", b.done)
	}
}

// restore makes a keyspace, marks it as complete after a pause, and gives it the name "default". It replaces the keyspace that had the name
// when it began. The request is repeated until its outcome is known, and sometimes afterwards.
func (w *world) restore(i int, began map[uint32]uint32, done func(error)) {
	name, old := fmt.Sprintf("%s%d", keys.RestoringPrefix, i), w.idOf("default")
	w.create(hashKeyspace(name, 2), func(ks *locuspb.Keyspace) {
		began[ks.Id] = old
		complete := &locuspb.RenameKeyspaceRequest{From: name, To: keys.RestoredName(name)}
		named := &locuspb.RenameKeyspaceRequest{From: complete.To, To: "default", Replace: old}
		w.after(time.Duration(w.rng.IntN(20_000))*time.Millisecond, func() {
			w.renameUntil(complete, ks.Id, func(err error) {
				if err != nil {
					w.fail("keyspace %s can't be marked as complete: %v", name, err)
				}
				w.renameUntil(named, ks.Id, done)
			})
		})
	})
}

func (w *world) idOf(name string) uint32 {
	var ks locuspb.Keyspace
	if proto.Unmarshal(w.records[string(spaceKey(name))], &ks) != nil {
		w.fail("the record of %s can't be read", name)
	}
	return ks.Id
}

func (w *world) renameUntil(req *locuspb.RenameKeyspaceRequest, id uint32, done func(error)) {
	retry := func() { w.after(200*time.Millisecond, func() { w.renameUntil(req, id, done) }) }
	to := w.driver
	if to == nil {
		retry()
		return
	}
	to.RenameKeyspace(req, func(err error) {
		switch api.CodeOf(err) {
		case api.CodeKeyspaceNotFound, api.CodeKeyspaceExists:
			done(err)
			return
		}
		if err != nil {
			retry()
			return
		}
		w.checkHeard(to, req, id)
		done(nil)
		if w.rng.IntN(2) == 0 {
			w.after(time.Duration(w.rng.IntN(20_000))*time.Millisecond, func() { w.renameUntil(req, id, func(error) {}) })
		}
	})
}

// checkHeard checks that the stores which the driver hears from don't serve what a rename has replaced, and know the new
// name, unless another rename has followed.
func (w *world) checkHeard(by *Driver, req *locuspb.RenameKeyspaceRequest, id uint32) {
	for store, n := range by.core.cl.nodes {
		if w.now-n.heard >= by.core.o.SuspectAfter || by != w.driver {
			continue
		}
		for _, ks := range w.stores[store].keyspaces {
			if !ks.Dropped && (ks.Id == req.Replace || ks.Name == req.From || ks.Name == req.To && ks.Id < id && w.idOf(req.To) == id) {
				w.fail("%v is done, and store %s has %v", req, store, ks)
			}
		}
	}
}

// TestRenameUnderLoss restores "default" several times at once, while messages are lost, the driver moves and a store
// fails. There is always a keyspace of that name. One that was restored replaces only what was there when its restore
// began, so that a restore that was paused does not undo a later one.
func TestRenameUnderLoss(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.erased = 20_000
		w.run(time.Second)
		w.join("node-2")
		w.join("node-3")
		w.must(time.Minute, "three voters everywhere", func() bool { return w.replicated(3) })
		began, current := map[uint32]uint32{}, w.idOf("default")
		w.written = func() {
			if w.records[string(spaceKey("default"))] == nil {
				w.fail("there is no default: %v", w.names())
			}
			if id := w.idOf("default"); id != current {
				if began[id] != current {
					w.fail("keyspace %d replaces %d, but its restore began with %d", id, current, began[id])
				}
				current = id
			}
		}
		renamed, refused := 0, 0
		const restores = 4
		for i := range restores {
			w.restore(i, began, func(err error) {
				if err != nil {
					refused++
					return
				}
				renamed++
			})
			w.run(time.Duration(w.rng.IntN(10_000)) * time.Millisecond)
			if w.rng.IntN(2) == 0 {
				w.depose()
			}
			id := ids.StoreID(1 + w.rng.IntN(3))
			if i == 1 {
				w.kill(id)
				w.run(time.Duration(w.rng.IntN(8000)) * time.Millisecond)
				w.revive(id)
			}
		}
		w.must(2*time.Minute, "outcomes", func() bool { return renamed+refused == restores })
		if renamed == 0 {
			w.fail("no restore was completed")
		}
		w.run(20 * time.Second) // for repeated requests
		w.must(2*time.Minute, "collection", func() bool { return !strings.HasPrefix(strings.Join(w.names(), " "), "-") })
	})
}
