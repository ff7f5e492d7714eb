package activity

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

const (
	defaultLimit = 1000
	// maxText bounds the texts in a list, which users choose.
	maxText = 200
)

func cut[T string | []byte](text T) T { return text[:min(len(text), maxText)] }

// List collects the answer to a request from this node, the placement driver and other nodes.
type List struct {
	req       *locuspb.ListActivityRequest
	chosen    map[string]bool // the request's ids
	items     map[string]*locuspb.Activity
	owners    map[string]*locuspb.ActivityOwner
	truncated bool
	hasHolds  bool
}

// NewList returns an empty list.
func NewList(req *locuspb.ListActivityRequest) *List {
	l := &List{req: req, chosen: map[string]bool{}, items: map[string]*locuspb.Activity{}, owners: map[string]*locuspb.ActivityOwner{}}
	for _, id := range req.Ids {
		l.chosen[id] = true
	}
	return l
}

// owner returns the counts of an owner; nil if the request is for another.
func (l *List) owner(name string) *locuspb.ActivityOwner {
	if l.owners[name] == nil && (l.req.Owner == "" || l.req.Owner == name) {
		l.owners[name] = &locuspb.ActivityOwner{Name: name}
	}
	return l.owners[name]
}

// add adds an activity if the request selects it. Of the parts or attempts of one activity, it keeps the oldest.
func (l *List) add(a *locuspb.Activity) {
	if l.req.Kind != "" && l.req.Kind != a.Kind || len(l.chosen) > 0 && !l.chosen[a.Id] {
		return
	}
	if other := l.items[a.Id]; other == nil || other.AgeMs < a.AgeMs {
		l.items[a.Id] = a
	}
}

// AddNode adds the activities of this node.
func (l *List) AddNode(r *Registry) {
	r.mu.Lock()
	conns, seconds := slices.Collect(maps.Keys(r.mu.conns)), max(time.Since(r.mu.since), time.Second).Seconds()
	for _, c := range conns {
		r.collect(c)
	}
	for _, counts := range []map[string]uint64{r.mu.earlier, r.mu.recent} {
		for name, n := range counts {
			if o := l.owner(name); o != nil {
				o.RequestsPerSecond += float64(n) / seconds
			}
		}
	}
	r.mu.Unlock()
	counted := map[string]bool{} // a call can have several attempts under way
	for _, c := range conns {
		for _, it := range c.items() {
			owner := cmp.Or(it.owner, c.owner())
			o := l.owner(owner)
			if o == nil {
				continue
			}
			a := c.describe(it)
			a.Owner = owner
			switch {
			case counted[a.Id]:
			case it.kind == api.ActivityConnection:
				o.Connections++
			case it.kind == api.ActivityQuery:
				o.Queries++
			case it.kind == api.ActivityCall:
				o.Calls++
			default:
				o.WatchIds = append(o.WatchIds, it.digest())
			}
			counted[a.Id] = true
			l.add(a)
		}
	}
}

// items returns a connection and what is on it.
func (c *Conn) items() (all []*item) {
	if c.isClient() {
		all = append(all, &c.self)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.mu.watches {
		if w.ended == nil {
			all = append(all, &w.item)
		}
	}
	return slices.AppendSeq(all, maps.Keys(c.mu.running))
}

func (c *Conn) describe(it *item) *locuspb.Activity {
	a := &locuspb.Activity{Id: it.id(), Kind: it.kind, AgeMs: time.Since(it.began).Milliseconds(), What: api.Text(cut(it.what))}
	if it.kind != api.ActivityWatch {
		a.StoreId = uint64(c.r.store)
	}
	if c.isClient() {
		a.Address = c.address
	}
	if it == &c.self {
		if c.upgraded.Load() {
			a.What = "websocket"
		}
		a.Requests = c.requests.Load()
	}
	detail := it.detail
	if id, ok := keys.KeyspaceOf(it.key); ok {
		name, layout, known := c.r.keyspace(id)
		a.Keyspace = name
		if known && it.kind == api.ActivityCall {
			detail = it.key[min(len(it.key), layout.HeaderLen()):]
		}
	}
	a.Detail = api.Text(string(cut(detail)))
	return a
}

// AddHolds adds the holds of the placement driver.
func (l *List) AddHolds(holds []*locuspb.Hold, now hlc.Timestamp) {
	l.hasHolds = true
	for _, h := range holds {
		if o := l.owner(h.Holder); o != nil {
			o.Holds++
			deadline := h.Deadline
			if hlc.Timestamp(deadline) == hlc.Max { // JSON has no such year
				deadline = 0
			}
			l.add(&locuspb.Activity{
				Id: api.ActivityHold + "-" + hex.EncodeToString(h.Id), Kind: api.ActivityHold, Owner: h.Holder, What: h.Owner, Detail: h.Name,
				AgeMs: now.Sub(hlc.Timestamp(h.Created)).Milliseconds(), Timestamp: h.Timestamp, Deadline: deadline,
			})
		}
	}
}

// HoldOf returns the id that the placement driver has for an activity; nil unless that is a hold.
func HoldOf(id string) []byte {
	digits, ok := strings.CutPrefix(id, api.ActivityHold+"-")
	if hold, err := hex.DecodeString(digits); ok && err == nil {
		return hold
	}
	return nil
}

// Merge adds the Part of another node.
func (l *List) Merge(part *locuspb.ListActivityResponse) {
	l.truncated, l.hasHolds = l.truncated || part.Truncated, l.hasHolds || part.HasHolds
	for _, a := range part.Activities {
		l.add(a)
	}
	for _, p := range part.Owners {
		if o := l.owner(p.Name); o != nil {
			o.Connections = o.Connections + p.Connections
			o.Queries = o.Queries + p.Queries
			o.Calls = o.Calls + p.Calls
			o.RequestsPerSecond, o.WatchIds = o.RequestsPerSecond+p.RequestsPerSecond, append(o.WatchIds, p.WatchIds...)
			o.Holds = max(o.Holds, p.Holds) // a driver that was replaced may answer too
		}
	}
}

// Part returns the response for the node that has asked this one.
func (l *List) Part() *locuspb.ListActivityResponse {
	last := func(a *locuspb.Activity) int64 { // connections are many, old, and rarely of interest
		if a.Kind == api.ActivityConnection {
			return 1
		}
		return 0
	}
	items := slices.SortedFunc(maps.Values(l.items), func(a, b *locuspb.Activity) int {
		return cmp.Or(cmp.Compare(last(a), last(b)), cmp.Compare(b.AgeMs, a.AgeMs), cmp.Compare(a.Id, b.Id))
	})
	limit := min(len(items), int(cmp.Or(l.req.Limit, defaultLimit)), api.MaxActivities)
	return &locuspb.ListActivityResponse{
		Activities: items[:limit], Truncated: l.truncated || limit < len(items), HasHolds: l.hasHolds,
		Owners: slices.SortedFunc(maps.Values(l.owners), func(a, b *locuspb.ActivityOwner) int { return cmp.Compare(a.Name, b.Name) }),
	}
}

// Response returns the response for a client.
func (l *List) Response() *locuspb.ListActivityResponse {
	resp := l.Part()
	for _, o := range resp.Owners {
		slices.Sort(o.WatchIds)
		o.Watches, o.WatchIds = uint64(len(slices.Compact(o.WatchIds))), nil
	}
	return resp
}
