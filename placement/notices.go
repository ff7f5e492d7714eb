package placement

import (
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// Notice is a change of the cluster's state that an operator should know of. There is one notice for each event, not
// for as long as a state lasts: what an earlier driver has seen is not told again. After a notice, further events of
// its kind wait for noticeInterval and share the next one.
type Notice struct {
	Kind NoticeKind
	// Stores are those that the notice is about, by store id: the dead or the returned ones, or those that the ranges
	// without a majority need. There are at most maxNamed; More is the number of others.
	Stores []*locuspb.NodeInfo
	More   int
	// Ranges is the number of ranges that have lost their majority, or have it again. Lost ranges have none at present,
	// of All that are known. These fields are 0 in notices about stores.
	Ranges, Lost, All int
}

// NoticeKind says what has happened.
type NoticeKind uint8

// The kinds of notices.
const (
	// StoresDead means that stores were silent for Options.DeadAfter, so that their replicas are replaced.
	StoresDead NoticeKind = iota
	// StoresBack means that such stores are heard again.
	StoresBack
	// LostMajority means that ranges take no writes and no linearizable reads, because a majority of their replicas is silent.
	LostMajority
	// RegainedMajority means that some of these ranges, or all, can work again.
	RegainedMajority
	// SpeedChanged means that one store has become slow or has recovered, as its description says.
	SpeedChanged
	noticeKinds
)

const (
	// noticeInterval is the shortest time between two notices of a kind. A hundred stores that die at once are found
	// silent within about a second, because their last heartbeats were spread over one.
	noticeInterval = 5 * time.Second
	// maxNamed is how many stores a notice names.
	maxNamed = 10
)

// notices is the state of the cluster of which the driver has told, together with node.toldDead.
type notices struct {
	begun   bool   // the state at the beginning of the term is known
	version uint64 // of the cluster; all changes up to it have been told
	lost    int    // ranges without a majority
	next    [noticeKinds]time.Duration
}

// giveNotices tells what has changed since the last notices.
func (d *core) giveNotices(now time.Duration) {
	if d.o.OnNotice == nil || !d.hearsItself(now) {
		return
	}
	if !d.notices.begun && !d.beginNotices(now) || d.notices.version == d.cl.version {
		return
	}
	died, back := []ids.StoreID{}, []ids.StoreID{}
	for id, n := range d.cl.nodes {
		switch {
		case n.state == Dead && !n.toldDead:
			died = append(died, id)
		case n.state == Up && n.toldDead:
			back = append(back, id)
		}
	}
	complete := d.noticeStores(now, StoresDead, died)
	complete = d.noticeStores(now, StoresBack, back) && complete
	complete = d.counted() && d.noticeMajorities(now) && complete
	if complete {
		d.notices.version = d.cl.version
	}
}

// beginNotices takes over the state of which earlier drivers have told: what follows from the silences that they
// measured. It returns false until every node has had the time to report.
func (d *core) beginNotices(now time.Duration) bool {
	if !d.counted() || d.awaitsReports(now) {
		return false
	}
	replicas := d.cl.replicasByStore()
	for id, n := range d.cl.nodes {
		// Nobody misses a store that has no replica and was not heard in this term: it was replaced long ago.
		n.toldDead = n.priorSilence >= d.o.DeadAfter || !n.heardFrom && replicas[id] == 0
	}
	d.notices.begun = true
	d.notices.lost = d.cl.list(listInherited).len()
	return true
}

// noticeStores tells of stores that are dead or back. Like noticeMajorities it returns false if that has to wait.
func (d *core) noticeStores(now time.Duration, kind NoticeKind, stores []ids.StoreID) bool {
	if len(stores) == 0 {
		return true
	}
	if !d.notices.due(now, kind) {
		return false
	}
	for _, id := range stores {
		d.cl.nodes[id].toldDead = kind == StoresDead
	}
	d.notify(Notice{Kind: kind}, stores)
	return true
}

func (d *core) noticeMajorities(now time.Duration) bool {
	lost, all := d.cl.list(listSilenced).len(), d.cl.tiles.len()-d.cl.list(listUnknown).len()
	n := Notice{Kind: LostMajority, Ranges: lost - d.notices.lost, Lost: lost, All: all}
	if n.Ranges < 0 {
		n.Kind, n.Ranges = RegainedMajority, -n.Ranges
	}
	if n.Ranges == 0 {
		return true
	}
	if !d.notices.due(now, n.Kind) {
		return false
	}
	d.notices.lost = lost
	var needed []ids.StoreID
	for store := range d.cl.lists[listSilencedBy] {
		needed = append(needed, ids.StoreID(store))
	}
	d.notify(n, needed)
	return true
}

// due says whether a notice may be given, and begins the pause after it.
func (n *notices) due(now time.Duration, kind NoticeKind) bool {
	if now < n.next[kind] {
		return false
	}
	n.next[kind] = now + noticeInterval
	return true
}

func (d *core) notify(n Notice, stores []ids.StoreID) {
	slices.Sort(stores)
	n.More = max(0, len(stores)-maxNamed)
	for _, id := range stores[:len(stores)-n.More] {
		info := &locuspb.NodeInfo{StoreId: uint64(id)}
		if node := d.cl.nodes[id]; node != nil {
			info = node.info
		}
		n.Stores = append(n.Stores, info)
	}
	d.effect(func() { d.o.OnNotice(n) })
}
