package functions

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// Records of functions in the system keyspace:
//
//	fn/<name>/<version, 10 digits>  FunctionInfo of a version, without its marks (active, previous)
//	fn/<name>/head                  FunctionHead: the active version, and the highest version number given so far
//	mod/<hash>/<n, 6 digits>        the n-th chunk of a module
//	registry                        the epoch of the catalog, 8 bytes (catalog.go)
//
// Modules never change, and versions only by becoming exempt from pruning.
// All chunks of a module are written before the first version that names it, and
// deleted after the last one. The head of a name is kept when all its versions are removed, so that no version number
// is used twice: nodes and clients remember versions by their numbers. Names that were registered by releases without
// heads have none: their highest version is the active one.
const (
	prefixFunction = "fn/"
	PrefixModule   = "mod/"
	headSuffix     = "head"
	keyRegistry    = "registry"

	chunkLen = 256 << 10
	// maxVersions bounds the registered versions of all names, because every node holds the list. An app of 500
	// functions needs 1,500: the active ones, those for a rollback, and those that a deploy adds.
	maxVersions = 16384
	// maxStoredBytes bounds their modules, which are all in the system range. About 2,000 Go guests fit.
	maxStoredBytes = 4 << 30
	// maxNames bounds the names, including those whose versions have all been removed.
	maxNames = 4 * maxVersions
)

func versionKey(name string, version uint32) []byte {
	return kvclient.SystemLayout.Encode(fmt.Appendf(nil, "%s%s/%010d", prefixFunction, name, version))
}

func headKey(name string) []byte {
	return kvclient.SystemLayout.Encode([]byte(prefixFunction + name + "/" + headSuffix))
}

func chunkSpan(hash string) keys.Span {
	return keys.PrefixSpan(kvclient.SystemLayout.Encode([]byte(PrefixModule + hash + "/")))
}

func ChunkKey(hash string, n int) []byte {
	return kvclient.SystemLayout.Encode(fmt.Appendf(nil, "%s%s/%06d", PrefixModule, hash, n))
}

func registryKey() []byte { return kvclient.SystemLayout.Encode([]byte(keyRegistry)) }

// registry holds the records of functions in memory. Its messages are never changed, so a copy may share them.
type registry struct {
	heads    map[string]*locuspb.FunctionHead
	versions map[string]map[uint32]*locuspb.FunctionInfo
}

// readRegistry decodes the records of functions.
func readRegistry(records []placement.Record) (*registry, error) {
	g := &registry{heads: map[string]*locuspb.FunctionHead{}, versions: map[string]map[uint32]*locuspb.FunctionInfo{}}
	for _, r := range records {
		var err error
		if strings.HasSuffix(string(r.Key), "/"+headSuffix) {
			h := new(locuspb.FunctionHead)
			if err = proto.Unmarshal(r.Value, h); err == nil {
				g.heads[h.Name] = h
			}
		} else {
			i := new(locuspb.FunctionInfo)
			if err = proto.Unmarshal(r.Value, i); err == nil {
				i.Active, i.Previous = false, false
				g.put(i)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("server: record %q of a function can't be read: %w", r.Key, err)
		}
	}
	for name, versions := range g.versions {
		if g.heads[name] == nil {
			g.heads[name] = oldHead(name, versions)
		}
	}
	return g, nil
}

// oldHead makes the head of a name that was registered before heads existed: each version became active when it was
// registered.
func oldHead(name string, versions map[uint32]*locuspb.FunctionInfo) *locuspb.FunctionHead {
	all := slices.Sorted(maps.Keys(versions))
	last := all[len(all)-1]
	return &locuspb.FunctionHead{Name: name, Active: last, Last: last, Before: all[:len(all)-1]}
}

func (g *registry) clone() *registry {
	c := &registry{heads: maps.Clone(g.heads), versions: maps.Clone(g.versions)}
	for name, v := range c.versions {
		c.versions[name] = maps.Clone(v)
	}
	return c
}

func (g *registry) put(i *locuspb.FunctionInfo) {
	if g.versions[i.Name] == nil {
		g.versions[i.Name] = map[uint32]*locuspb.FunctionInfo{}
	}
	g.versions[i.Name][i.Version] = i
}

// list returns all versions, ordered by name and version, with their marks.
func (g *registry) list() []*locuspb.FunctionInfo {
	var out []*locuspb.FunctionInfo
	for _, name := range slices.Sorted(maps.Keys(g.versions)) {
		out = append(out, g.listOf(name)...)
	}
	return out
}

// listOf is list for one name.
func (g *registry) listOf(name string) (out []*locuspb.FunctionInfo) {
	for _, v := range slices.Sorted(maps.Keys(g.versions[name])) {
		out = append(out, g.marked(name, v))
	}
	return out
}

// marked returns a version with its marks: whether it is active, and whether it was active before.
func (g *registry) marked(name string, version uint32) *locuspb.FunctionInfo {
	i, h := proto.CloneOf(g.versions[name][version]), g.heads[name]
	i.Active = version == h.GetActive()
	i.Previous = version == previous(h)
	return i
}

// previous returns the version that was active before the current one; 0: none.
func previous(h *locuspb.FunctionHead) uint32 {
	if n := len(h.GetBefore()); n > 0 {
		return h.Before[n-1]
	}
	return 0
}

// hasModule reports whether any version names a module.
func (g *registry) hasModule(hash string) bool {
	for _, versions := range g.versions {
		for _, i := range versions {
			if i.Hash == hash {
				return true
			}
		}
	}
	return false
}

// add makes a module the next version of its name, or returns the version that it already is. The version becomes
// active unless inactive is set. The caller has to call checkLimits.
func (g *registry) add(info *locuspb.FunctionInfo, inactive bool) (version uint32, changed []*locuspb.Mutation, err error) {
	for v, i := range g.versions[info.Name] {
		if i.Hash == info.Hash {
			if inactive {
				return v, nil, nil
			}
			changed, err = g.activate(info.Name, v, 0)
			return v, changed, err
		}
	}
	old := g.heads[info.Name]
	if old == nil && len(g.heads) >= maxNames {
		return 0, nil, &api.LimitError{What: "names of functions, removed ones included", Limit: maxNames, Got: int64(len(g.heads) + 1)}
	}
	head := &locuspb.FunctionHead{Name: info.Name}
	if old != nil {
		head = proto.CloneOf(old)
	}
	head.Last++
	stored := proto.CloneOf(info)
	stored.Version = head.Last
	stored.Active = false
	stored.Previous = false
	if !inactive {
		makeActive(head, stored.Version)
	}
	g.put(stored)
	g.heads[info.Name] = head
	return stored.Version, []*locuspb.Mutation{
		record(versionKey(info.Name, stored.Version), stored), record(headKey(info.Name), head),
	}, g.checkPartition(stored)
}

// checkLimits returns an error if the versions that were just added take the cluster or their app over a limit. name is
// that of one of them.
func (g *registry) checkLimits(name string) error {
	const advice = "locus fn list shows the versions, and locus fn remove frees their room"
	all := g.list()
	if len(all) > maxVersions {
		return &api.LimitError{
			What: "registered versions of functions", Limit: maxVersions, Got: int64(len(all)), Advice: advice,
		}
	}
	if n := moduleBytes(all); n > maxStoredBytes {
		return &api.LimitError{What: "size of all registered modules", Limit: maxStoredBytes, Got: n, Advice: advice}
	}
	return g.checkApp(name)
}

// activate makes a version the active one. If instead is not 0, it must be the version that is active now. If the
// version is active already, nothing changes, so the request can be repeated.
func (g *registry) activate(name string, version, instead uint32) ([]*locuspb.Mutation, error) {
	if g.versions[name][version] == nil {
		return nil, g.notFound(name, version)
	}
	h := g.heads[name]
	switch {
	case h.Active == version:
		return nil, nil
	case instead != 0 && h.Active != instead:
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("version %d of function %q is active, not %d: another client has changed it meanwhile", h.Active, name, instead)}
	}
	head := proto.CloneOf(h)
	makeActive(head, version)
	g.heads[name] = head
	return []*locuspb.Mutation{record(headKey(name), head)}, nil
}

// notFound returns the error for a version that does not exist.
func (g *registry) notFound(name string, version uint32) error {
	return &api.FunctionNotFoundError{Name: name, Version: version, Removed: version <= g.heads[name].GetLast()}
}

func makeActive(h *locuspb.FunctionHead, version uint32) {
	h.Before = slices.DeleteFunc(h.Before, func(v uint32) bool { return v == version })
	if h.Active != 0 {
		h.Before = append(h.Before, h.Active)
	}
	h.Active = version
}

// remove deletes one version, or with version 0 all versions of a name. It also returns the modules that no version
// names any more.
func (g *registry) remove(name string, version uint32) (removed []*locuspb.FunctionInfo, modules []string, changed []*locuspb.Mutation, err error) {
	h := g.heads[name]
	switch {
	case len(g.versions[name]) == 0 || version != 0 && g.versions[name][version] == nil:
		return nil, nil, nil, &api.FunctionNotFoundError{Name: name, Version: version}
	case version != 0 && h.Active == version:
		return nil, nil, nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("version %d of function %q is active: activate another one first, or remove the name with all its versions", version, name)}
	}
	head := proto.CloneOf(h)
	for _, v := range slices.Sorted(maps.Keys(g.versions[name])) {
		if version == 0 || v == version {
			removed = append(removed, g.marked(name, v))
			changed = append(changed, &locuspb.Mutation{Key: versionKey(name, v), Delete: true})
		}
	}
	for _, i := range removed {
		delete(g.versions[name], i.Version)
		head.Before = slices.DeleteFunc(head.Before, func(v uint32) bool { return v == i.Version })
		if head.Active == i.Version {
			head.Active = 0
		}
	}
	for _, i := range removed {
		if !g.hasModule(i.Hash) && !slices.Contains(modules, i.Hash) {
			modules = append(modules, i.Hash)
		}
	}
	if len(g.versions[name]) == 0 {
		delete(g.versions, name)
	}
	g.heads[name] = head
	return removed, modules, append(changed, record(headKey(name), head)), nil
}

func record(key []byte, m proto.Message) *locuspb.Mutation {
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		// Invariant: names were checked by the runtime, and all else is numbers and text of our own.
		panic("server: a record of a function can't be encoded: " + err.Error())
	}
	return &locuspb.Mutation{Key: key, Value: value}
}
