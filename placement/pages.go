package placement

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
)

// Rule L33: A version of the map stands for all its keyspaces.
// A node gets the keyspaces and routes that have changed since its position, a page of each with every answer. It keeps
// the keyspaces aside until the last page, and only with that one does it get the new version. Routes are hints, so they
// take effect at once, and neither the version nor anything else in an answer waits for them.
//
// Without it: a node confirms a drop that is on a later page, and goes on serving the keyspace. Or it takes a keyspace of
// a later page for a dropped one, and its jobs end.
//
// Also enforced in package clustermap (Apply).
//
// Tests: in server/internal/member/heartbeat, TestL33….

// changeLog numbers changes, and keeps the latest of each item. Whoever has read it up to some number needs only the
// entries above that, and all entries together are the whole list.
type changeLog[ID comparable] struct {
	last    uint64
	entries ordered.Map[uint64, ID]
	numbers map[ID]uint64
}

func (l *changeLog[ID]) note(id ID) {
	l.forget(id)
	if l.numbers == nil {
		l.numbers = map[ID]uint64{}
	}
	l.last++
	l.numbers[id] = l.last
	ordered.AsMap(&l.entries).Set(l.last, id)
}

func (l *changeLog[ID]) forget(id ID) {
	ordered.AsMap(&l.entries).Delete(l.numbers[id])
	delete(l.numbers, id)
}

// read calls add, which returns the size of an item, for one page of the entries above a number. It returns the number
// from which to go on, which is l.last after the last page.
func (l *changeLog[ID]) read(after uint64, add func(ID) int) (next uint64) {
	var budget message.PageBudget
	next = l.last
	ordered.AsMap(&l.entries).Ascend(after+1, func(number uint64, id ID) bool {
		if budget.Full() {
			next = number - 1
			return false
		}
		budget.Spend(max(add(id), leastItemSize))
		return true
	})
	return next
}

// leastItemSize bounds the number of items in a page, and so the time that the driver and the node need for it.
const leastItemSize = 64

// addPage adds the keyspaces and routes that follow a node's position to an answer. It returns whether more remain.
func (d *core) addPage(resp *locuspb.HeartbeatResponse, at *locuspb.MapPosition) (more bool) {
	if at.Term != d.cat.driverTerm {
		at = &locuspb.MapPosition{}
	}
	p := &locuspb.MapPage{Position: &locuspb.MapPosition{Term: d.cat.driverTerm}, FirstKeyspaces: at.Keyspaces <= d.cat.logBegins}
	p.Position.Keyspaces = d.cat.log.read(at.Keyspaces, func(id ids.KeyspaceID) int {
		ks := cmp.Or(d.cat.byID[id], d.cat.dropped[id])
		if ks == nil {
			p.Erased = append(p.Erased, uint32(id))
		} else {
			p.Keyspaces = append(p.Keyspaces, ks)
		}
		return proto.Size(ks)
	})
	p.Position.Routes = d.cl.log.read(at.Routes, func(id ids.RangeID) int {
		r := cmp.Or(d.cl.ranges[id], d.cl.remembered[id])
		if r == nil {
			return 0
		}
		route := d.cl.route(r)
		route.LeaseholderStore = uint64(r.leader) // whether or not it is up, because that changes without a new entry
		resp.Routes = append(resp.Routes, route)
		return proto.Size(route)
	})
	resp.Page, p.MoreKeyspaces = p, p.Position.Keyspaces < d.cat.log.last
	return p.MoreKeyspaces || p.Position.Routes < d.cl.log.last
}

// forget removes a dropped keyspace. Its entry stays in the log for the nodes that have not heard of the drop. When most
// entries are of this kind, the log begins anew without them, and all nodes get the whole list.
func (c *catalog) forget(id ids.KeyspaceID) {
	const leastForgotten = 1024
	delete(c.dropped, id)
	c.log.note(id)
	if len(c.log.numbers) < 2*(len(c.byID)+len(c.dropped))+leastForgotten {
		return
	}
	c.logBegins = c.log.last
	for _, id := range ordered.AsMap(&c.log.entries).Values() {
		c.log.forget(id)
		if c.byID[id] != nil || c.dropped[id] != nil {
			c.log.note(id)
		}
	}
}

// KeyspacePage is ListKeyspaces for a request that may ask for a page, or for one name.
func (d *Driver) KeyspacePage(req *locuspb.ListKeyspacesRequest) (list *locuspb.ListKeyspacesResponse, err error) {
	if !req.Paged && req.Name == "" {
		return d.ListKeyspaces()
	}
	d.step(func(c *core) {
		if err = c.ready(); err == nil {
			list = c.cat.page(req)
		}
	})
	return list, err
}

func (c *catalog) page(req *locuspb.ListKeyspacesRequest) *locuspb.ListKeyspacesResponse {
	list := &locuspb.ListKeyspacesResponse{NextId: uint32(c.nextKeyspace)}
	if req.Name != "" {
		if ks := c.spaces[req.Name]; ks != nil {
			list.Keyspaces = append(list.Keyspaces, ks)
		}
		return list
	}
	var budget message.PageBudget
	add := func(ks *locuspb.Keyspace) bool {
		if budget.Full() {
			list.ResumeAfter = list.Keyspaces[len(list.Keyspaces)-1].Id
			return false
		}
		if ks.Id > req.AfterId {
			list.Keyspaces = append(list.Keyspaces, ks)
			budget.Spend(max(proto.Size(ks), leastItemSize))
		}
		return true
	}
	if !req.Dropped {
		ordered.AsMap(&c.live).Ascend(ids.KeyspaceID(req.AfterId), func(id ids.KeyspaceID, _ struct{}) bool { return add(c.byID[id]) })
		return list
	}
	for _, id := range slices.Sorted(maps.Keys(c.dropped)) {
		if ks := c.dropped[id]; ks.DroppedAt != 0 && !add(ks) {
			break
		}
	}
	return list
}
