package functions

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
)

const (
	// keptVersions is the number of a function's latest versions that are never pruned.
	keptVersions = 10
	// usedWithin is the time after a call for which its version counts as in use.
	usedWithin = time.Hour
)

// Old returns the versions of a function that the registration of a module prunes, unless they are in use. versions is
// ordered.
//
// Rule U23: Pruning spares every version that something needs.
// A registration removes the versions before the latest ten, except the active one, the one for a rollback, those of
// unfinished jobs, and those that have run in the last hour. Tasks can't be looked up by their version, so a node exempts
// a version for good before it stores a task that names it (Manager.Keep). Earlier releases don't, so the versions from
// before cluster version 13 are all exempt. An app is deployed on every save, and its tasks run the active version. So it
// keeps only the versions that are active, for a rollback, of unfinished jobs, or running.
//
// Without it: a task that is due next month waits for ever for its version.
//
// Tests: TestU23RegistrationPrunesOldVersions; in server, TestU23PruningSparesWhatIsNeeded.
func Old(versions []*locuspb.FunctionInfo, hash string) (old []uint32) {
	if slices.ContainsFunc(versions, func(i *locuspb.FunctionInfo) bool { return i.Hash == hash }) {
		return nil // no version is added
	}
	for n, i := range versions {
		if (n <= len(versions)-keptVersions || InApp(i.Name)) && i.Prunable && !i.Active && !i.Previous {
			old = append(old, i.Version)
		}
	}
	return old
}

// prune removes the old ones among some unused versions. The caller has to write the name's head.
func (g *registry) prune(info *locuspb.FunctionInfo, unused []uint32) (changed []*locuspb.Mutation) {
	for _, v := range Old(g.listOf(info.Name), info.Hash) {
		if slices.Contains(unused, v) {
			_, _, _, _ = g.remove(info.Name, v) // it exists, and is not active
			changed = append(changed, &locuspb.Mutation{Key: versionKey(info.Name, v), Delete: true})
		}
	}
	return changed
}

// Keep exempts a version from pruning.
func (c *Catalog) Keep(ctx context.Context, term *locuspb.Condition, name string, version uint32) error {
	return c.withLock(ctx, term, func() error {
		info := c.registry.versions[name][version]
		if info == nil {
			return c.registry.notFound(name, version)
		}
		if !info.Prunable {
			return nil
		}
		return c.change(ctx, func(g *registry) ([]*locuspb.Mutation, error) {
			kept := proto.CloneOf(info)
			kept.Prunable = false
			g.put(kept)
			return []*locuspb.Mutation{record(versionKey(name, version), kept)}, nil
		})
	})
}

// Kept reports whether this node knows that a version is exempt from pruning. Version 0 is whichever is active.
func (f *Manager) Kept(name string, version uint32) bool {
	info, ok := Choose(f.Map.FunctionVersions(name), name, version)
	return version == 0 || InApp(name) || ok && !info.Prunable
}

// Keep exempts a version from pruning, for a task that names it.
func (f *Manager) Keep(ctx context.Context, name string, version uint32) error {
	if f.Kept(name, version) {
		return nil
	}
	defer f.Refresh() // so that the next task need not ask
	return f.Exempt(ctx, &locuspb.KeepVersionRequest{Name: name, Version: version})
}

// inUse returns the versions of a function that run on this node, or have run here lately.
func (f *Manager) inUse(name string) (used []uint32) {
	for _, i := range f.Map.FunctionVersions(name) {
		v := functionVersion{name, i.Version}
		f.mu.RLock()
		c := f.mu.versions[v]
		f.mu.RUnlock()
		lately := f.accounts.usedLately
		recent := lately(v) || c != nil && lately(functionVersion{name: otherFunctions})
		if recent && !InApp(name) || c != nil && c.users.Load() > 0 {
			used = append(used, i.Version)
		}
	}
	return used
}

// moduleBytes returns the size of the modules of some versions. Versions with the same module share it.
func moduleBytes(list []*locuspb.FunctionInfo) (n int64) {
	seen := make(map[string]bool)
	for _, i := range list {
		if !seen[i.Hash] {
			seen[i.Hash], n = true, n+int64(i.Size)
		}
	}
	return n
}

// measured is a list of versions with its moduleBytes.
type measured struct {
	list  []*locuspb.FunctionInfo
	bytes int64
}

// Usage returns how much the registered functions take of their limits.
func (f *Manager) Usage() []share.Usage {
	list, m := f.Map.Functions(), f.measured.Load()
	if m == nil || !sameList(m.list, list) {
		m = &measured{list, moduleBytes(list)}
		f.measured.Store(m)
	}
	return []share.Usage{
		{Name: "versions of functions", Used: int64(len(list)), Max: maxVersions},
		{Name: "bytes of functions", Used: m.bytes, Max: maxStoredBytes},
	}
}

// sameList reports whether two lists are the same slice. A node keeps its list until the functions change.
func sameList(a, b []*locuspb.FunctionInfo) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}
