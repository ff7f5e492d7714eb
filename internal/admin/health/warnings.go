package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/text/units"
)

// Warning is something that an operator should know about a cluster, healthy or not.
type Warning struct {
	About string   `json:"about"` // one word: majority, damage, stalls, slow, writes, locks, disks, limits, clocks, certs, sessions, stores, risk, strict, zones, backup, holds, upgrade, jobs, apps
	Lines []string `json:"lines"` // at least one
}

// Warnings lists what is wrong with a cluster and what to do about it, the most urgent first. ranges and nodes may be
// nil. Without ranges, all silent nodes count as needed for lost majorities. Without nodes, no warning names those, and
// none is about certificates or locks.
func Warnings(s client.Status, ranges []client.RangeInfo, nodes []client.NodeInfo) []Warning {
	out := slices.Concat(quorum(s, ranges, nodes), damage(s, nodes), stalls(nodes), oldTransactions(nodes), warning("disks", disks(s)), warning("limits", limits(nodes)))
	if len(s.ClockOff) > 0 {
		out = append(out, Warning{"clocks", []string{fmt.Sprintf("off on%s: they lead no range until the time is right there", names(s.ClockOff, " s%d"))}})
	}
	if ahead := timestampsAhead(nodes); ahead > 0 {
		out = append(out, Warning{"clocks", []string{fmt.Sprintf("timestamps are %s ahead of them, because most were ahead before: "+
			"for so long no record expires, and no task or schedule is due", ahead.Round(time.Second))}})
	}
	out = append(out, warning("certs", endingCertificates(nodes))...)
	if len(s.CrowdedRanges) > 0 {
		out = append(out, Warning{"sessions", []string{
			fmt.Sprintf("of range%s take half of their room or more: imports are slow there, writes with request ids may be refused, and nothing is written when it is full", names(s.CrowdedRanges, " %d")),
			"results of killed clients go when the timeouts of their writes end, those of request ids after an hour; let clients close (DB.Close), and use fewer request ids",
		}})
	}
	out = append(out, placement(s, nodes)...)
	out = append(out, warning("backup", backups(s))...)
	out = append(out, warning("erasure", s.Erasure.Obstacles)...)
	if s.Holds > 0 {
		out = append(out, Warning{"holds", []string{fmt.Sprintf("%d, the oldest at %s (%s): what was overwritten since then is kept, for a backup, a sink or a long run; \"locus activity --kind hold\" lists them",
			s.Holds, s.OldestHold, s.OldestHold.Time().UTC().Format(time.RFC3339))}})
	}
	if todo := Upgrade(s.Upgrade, nodes); todo != "" && s.LocalView == nil {
		out = append(out, Warning{"upgrade", []string{todo}})
	}
	return out
}

// warning returns a warning with the given lines, or none if there are no lines.
func warning(about string, lines []string) []Warning {
	if len(lines) == 0 {
		return nil
	}
	return []Warning{{about, lines}}
}

func names[ID ~uint64](ids []ID, format string) (out string) {
	for _, id := range ids {
		out += fmt.Sprintf(format, id)
	}
	return out
}

// disks says which disks lack room, what that prevents, and what the operator can do.
func disks(s client.Status) (lines []string) {
	if len(s.NearlyFull) > 0 {
		lines = append(lines, fmt.Sprintf("nearly full on%s: ranges with a replica there take no puts", names(s.NearlyFull, " s%d")))
	}
	for _, f := range s.Full {
		lines = append(lines, fullDisk(f, s.NodesNeeded))
	}
	var largest []string
	for _, k := range s.Largest[:min(len(s.Largest), 5)] {
		if k.Bytes > 0 {
			largest = append(largest, fmt.Sprintf("%s (%s)", k.Name, units.Bytes(k.Bytes)))
		}
	}
	if len(largest) > 0 {
		lines = append(lines, "the largest keyspaces are "+strings.Join(largest, ", ")+`; "locus keyspace list" has all sizes`)
	}
	for _, f := range s.WithoutRoom {
		lines = append(lines, fmt.Sprintf("s%d has %s free and needs %s (--min-free-bytes and a margin) for a replica that ranges lack: make room on its disk, or add a node",
			f.Store, units.Bytes(f.AvailableBytes), units.Bytes(f.MinFreeBytes)))
	}
	return lines
}

// fullDisk describes what happens to a store whose disk is nearly full, and what the operator can do. nodes is how many
// nodes must be added until all replicas have room, or 0 if the driver did not say.
func fullDisk(f client.FullStore, nodes uint64) string {
	text := fmt.Sprintf("s%d has %s free and needs %s (--min-free-bytes): ", f.Store, units.Bytes(f.AvailableBytes), units.Bytes(f.MinFreeBytes))
	if f.Replicas == 0 {
		return text + "no range has a replica there any more; make room on its disk, and some come back"
	}
	if f.Stuck {
		add := "a node"
		if nodes > 1 { // a node takes one replica of a range
			add = fmt.Sprintf("%d nodes", nodes)
		}
		return text + "no other node can take all of its replicas, because each has too little room or other replicas of the same ranges; add " + add + ", or make room on its disk"
	}
	if f.SystemStays && f.Replicas == 1 {
		return text + "only the system range has a replica there, which no other node can take, and goes on taking writes; " +
			"make room on its disk, and others come back"
	}
	if f.SystemStays {
		return text + "its replicas move to other nodes, all but that of the system range; make room on its disk, and they come back"
	}
	return text + "its replicas move to other nodes; make room on its disk, and they come back"
}

// NeedsRanges reports whether the list of all ranges is worth fetching for Warnings.
func NeedsRanges(s client.Status) bool {
	const mostListed = 10_000 // about two pages
	return s.Unavailable > 0 && s.Ranges <= mostListed
}

// lostMajorities tells of the ranges that have lost the majority of their replicas, and of the nodes that they need. It is
// empty if there are none.
func lostMajorities(ranges []client.RangeInfo, nodes []client.NodeInfo) string {
	up := Up(nodes)
	lost := 0
	needed := map[client.StoreID]bool{}
	for i, r := range ranges {
		if r.Keyspace == "" && i < len(ranges)-1 {
			continue // its keyspace was dropped; the last one is for keyspaces to come
		}
		if silent, some := Silent(r, up); some {
			lost++
			for _, id := range silent {
				needed[id] = true
			}
		}
	}
	return lostBy(lost, needed, nodes)
}

// lostBy tells of a number of ranges without a majority that need some stores. It is empty if either is missing.
func lostBy(lost int, needed map[client.StoreID]bool, nodes []client.NodeInfo) string {
	if lost == 0 || len(needed) == 0 {
		return ""
	}
	address := map[client.StoreID]string{}
	successor := map[string]client.StoreID{}
	with := map[client.StoreID]string{}
	for _, n := range nodes {
		address[n.Store] = n.Address
		if hasEnded(n.Certificate) {
			with[n.Store] = ", with a new certificate"
		}
		if n.State == "up" {
			successor[n.Address] = n.Store
		}
	}
	var back []string
	for _, id := range slices.Sorted(maps.Keys(needed)) {
		if other, taken := successor[address[id]]; taken {
			back = append(back, fmt.Sprintf("s%d (from its old disk: s%d runs at its address %s)", id, other, address[id]))
			continue
		}
		back = append(back, fmt.Sprintf("s%d (%s%s)", id, cmp.Or(address[id], "address not known"), with[id]))
	}
	return fmt.Sprintf("lost by %d %s: start %s again", lost, english.PluralWord(lost, "range", ""), strings.Join(back, " or "))
}

// Up returns the stores of the nodes that are up.
func Up(nodes []client.NodeInfo) map[client.StoreID]bool {
	up := make(map[client.StoreID]bool)
	for _, n := range nodes {
		up[n.Store] = n.State == "up"
	}
	return up
}

// Silent returns the stores of a range's voters that are not up, and whether the range has lost its majority with them.
func Silent(r client.RangeInfo, up map[client.StoreID]bool) (silent []client.StoreID, lost bool) {
	voters := 0
	for _, rep := range r.Replicas {
		if rep.Role == "learner" {
			continue
		}
		voters++
		if !up[rep.Store] {
			silent = append(silent, rep.Store)
		}
	}
	return silent, 2*len(silent) >= voters
}

// timestampsAhead returns how far timestamps are ahead of the wall clocks that are right.
func timestampsAhead(nodes []client.NodeInfo) (most time.Duration) {
	for _, n := range nodes {
		if n.State == "up" && !n.ClockOff {
			most = max(most, n.TimestampsAhead)
		}
	}
	return most
}
