package clustermap

import (
	"slices"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
)

// catalog has the keyspaces.
type catalog struct {
	byID ordered.Map[ids.KeyspaceID, *locuspb.Keyspace]
	// byName and namedAt are without the dropped keyspaces. A name has two while the drop of the older has not arrived.
	byName  ordered.Map[string, []*locuspb.Keyspace]
	namedAt ordered.Map[uint64, int] // counts the keyspaces with each Keyspace.NamedAt
	// maxID is the highest keyspace id that the driver has ever sent with a map. Ids rise and are never reused, so a
	// keyspace with an id up to this one that the map does not list has been dropped.
	maxID   ids.KeyspaceID
	own     ids.KeyspaceID // see Map.Own
	audited bool           // see Map.HasAudited
}

func (c *catalog) get(id ids.KeyspaceID) *locuspb.Keyspace {
	k, _ := ordered.AsMap(&c.byID).Get(id)
	return k
}

func (c *catalog) named(name string) []*locuspb.Keyspace {
	list, _ := ordered.AsMap(&c.byName).Get(name)
	return list
}

// copy returns a catalog that can be changed without effect on c.
func (c catalog) copy() catalog {
	c.byID = ordered.CopyMap(&c.byID)
	c.byName = ordered.CopyMap(&c.byName)
	c.namedAt = ordered.CopyMap(&c.namedAt)
	return c
}

// with returns a copy that has the keyspaces of a page.
func (c catalog) with(p *locuspb.MapPage) catalog {
	c = c.copy()
	if p.FirstKeyspaces {
		c = catalog{maxID: c.maxID}
	}
	for _, k := range p.Keyspaces {
		c.put(k)
		c.maxID = max(c.maxID, ids.KeyspaceID(k.GetId()))
	}
	for _, id := range p.Erased {
		c.remove(ids.KeyspaceID(id))
		c.maxID = max(c.maxID, ids.KeyspaceID(id))
	}
	return c
}

func (c *catalog) put(k *locuspb.Keyspace) {
	id := ids.KeyspaceID(k.GetId())
	c.remove(id)
	ordered.AsMap(&c.byID).Set(id, k)
	c.audited = c.audited || k.GetAudited()
	if strings.HasPrefix(k.GetName(), "~") { // there is one at most, the jobs'
		c.own = id
	}
	if !k.GetDropped() {
		ordered.AsMap(&c.byName).Set(k.GetName(), append(slices.Clip(c.named(k.GetName())), k))
		c.countNamedAt(k.GetNamedAt(), 1)
	}
}

func (c *catalog) remove(id ids.KeyspaceID) {
	old, ok := ordered.AsMap(&c.byID).Delete(id)
	if !ok || old.GetDropped() {
		return
	}
	rest := slices.DeleteFunc(slices.Clone(c.named(old.GetName())), func(k *locuspb.Keyspace) bool { return k == old })
	ordered.AsMap(&c.byName).Set(old.GetName(), rest)
	if len(rest) == 0 {
		ordered.AsMap(&c.byName).Delete(old.GetName())
	}
	c.countNamedAt(old.GetNamedAt(), -1)
}

func (c *catalog) countNamedAt(at uint64, change int) {
	counts := ordered.AsMap(&c.namedAt)
	n, _ := counts.Get(at)
	counts.Set(at, n+change)
	if n+change == 0 {
		counts.Delete(at)
	}
}
