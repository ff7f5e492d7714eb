package web

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// The states of ranges on the map.
const (
	served      = iota
	fewReplicas // than there should be
	unserved    // it has no leaseholder, or no node knows it
	differing   // a check has found that its replicas differ
)

type replica struct {
	Store uint64 `json:"store"`
	Role  string `json:"role,omitempty"` // empty: voter
}

// keyspace has its ranges in key order, as columns: 10,000 ranges are 150 kB of JSON, and 50 kB compressed.
type keyspace struct {
	Name     string   `json:"name"`
	Hash     bool     `json:"hash"`
	Quota    uint64   `json:"quota"` // in bytes; 0: none
	ID       []uint64 `json:"id"`    // 0: a part of the keyspace of which no range is known
	Start    []string `json:"start"` // empty: the start of the keyspace
	Bytes    []uint64 `json:"bytes"`
	Records  []uint64 `json:"records"`
	Requests []uint64 `json:"requests"` // per second
	Leader   []uint64 `json:"leader"`   // 0: none
	Placed   []int    `json:"placed"`   // index in clusterState.Placements
	State    []int    `json:"state"`
}

// mapOf arranges the ranges by keyspace. Those of no keyspace come last, in one element without a name.
func mapOf(in *facts) ([]*keyspace, [][]replica) {
	up, dead := health.Up(in.nodes), make(map[client.StoreID]bool)
	for _, n := range in.nodes {
		dead[n.Store] = n.State == "dead"
	}
	differs := make(map[client.RangeID]bool)
	for _, id := range append(health.DamagedRanges(in.status, in.nodes), health.Unclear(in.nodes)...) {
		differs[id] = true
	}
	options := make(map[string]client.KeyspaceInfo)
	for _, k := range in.keyspaces {
		options[k.Name] = k
	}
	out, placed := []*keyspace{}, placements{by: make(map[string]int), list: [][]replica{}}
	var k *keyspace
	unused := &keyspace{} // the ranges between and behind the keyspaces, which dropped ones leave
	for i, r := range in.ranges {
		wanted := int(in.status.WantedReplicas)
		if n := options[r.Keyspace].Replicas; n > 0 {
			wanted = min(n, int(in.status.LiveNodes+in.status.SuspectNodes))
		}
		if _, lost := health.Silent(r, up); lost {
			r.Leaseholder = 0 // without a placement driver the last one may still be named
		}
		state := stateOf(r, wanted, dead, differs[r.ID])
		if r.Keyspace == "" {
			unused.add(r, "", placed.of(r.Replicas), state)
			continue
		}
		first := i == 0 || in.ranges[i-1].Keyspace != r.Keyspace
		if first {
			k = &keyspace{Name: r.Keyspace, Hash: options[r.Keyspace].Partition == client.PartitionHash, Quota: options[r.Keyspace].Quota}
			out = append(out, k)
		}
		var before []byte // where this range should begin
		if !first {
			before = in.ranges[i-1].End
		}
		if !bytes.Equal(before, r.Start) {
			k.add(client.RangeInfo{Start: before}, k.bound(before, nil, r.Start), -1, unserved)
		}
		last := i+1 == len(in.ranges) || in.ranges[i+1].Keyspace != r.Keyspace
		k.add(r, k.bound(r.Start, startBefore(in.ranges, i), r.End), placed.of(r.Replicas), state)
		if last && r.End != nil {
			k.add(client.RangeInfo{Start: r.End}, k.bound(r.End, r.Start, nil), -1, unserved)
		}
	}
	if len(unused.ID) > 0 {
		out = append(out, unused)
	}
	return out, placed.list
}

func startBefore(ranges []client.RangeInfo, i int) []byte {
	if i == 0 || ranges[i-1].Keyspace != ranges[i].Keyspace {
		return nil
	}
	return ranges[i-1].Start
}

func (k *keyspace) add(r client.RangeInfo, start string, placed, state int) {
	k.ID = append(k.ID, uint64(r.ID))
	k.Start = append(k.Start, start)
	k.Bytes = append(k.Bytes, r.Bytes)
	k.Records = append(k.Records, r.Records)
	k.Requests = append(k.Requests, r.Requests)
	k.Leader = append(k.Leader, uint64(r.Leaseholder))
	k.Placed = append(k.Placed, placed)
	k.State = append(k.State, state)
}

func stateOf(r client.RangeInfo, wanted int, dead map[client.StoreID]bool, differs bool) int {
	voters := lists.Count(r.Replicas, func(rep client.ReplicaInfo) bool { return rep.Role == "voter" && !dead[rep.Store] })
	switch {
	case r.Leaseholder == 0:
		return unserved
	case differs:
		return differing
	case voters < wanted:
		return fewReplicas
	}
	return served
}

// placements numbers sets of replicas.
type placements struct {
	by     map[string]int
	list   [][]replica
	sorted []client.ReplicaInfo // scratch space, like name
	name   []byte
}

func (p *placements) of(replicas []client.ReplicaInfo) int {
	p.sorted, p.name = append(p.sorted[:0], replicas...), p.name[:0]
	slices.SortFunc(p.sorted, func(a, b client.ReplicaInfo) int { return cmp.Compare(a.Store, b.Store) })
	for _, r := range p.sorted {
		p.name = append(strconv.AppendUint(p.name, uint64(r.Store), 10), r.Role...)
	}
	if n, ok := p.by[string(p.name)]; ok {
		return n
	}
	set := []replica{}
	for _, r := range p.sorted {
		one := replica{Store: uint64(r.Store)}
		if r.Role != "voter" {
			one.Role = r.Role
		}
		set = append(set, one)
	}
	p.by[string(p.name)], p.list = len(p.list), append(p.list, set)
	return len(p.list) - 1
}

// Bounds of ranges are keys, of up to 4 KiB. The page shows at most widestBound bytes of one.
const (
	widestBound = 64
	boundHead   = 20 // what is left of the beginning if the difference from its neighbours comes later
	boundTail   = 40
)

// bound writes the start of a range. If it is long, it is shortened so that it still differs from the bounds before and
// behind it. In a hash-partitioned keyspace a range begins with a bucket.
func (k *keyspace) bound(key, before, behind []byte) string {
	if len(key) == 0 {
		return ""
	}
	if k.Hash && len(key) >= 2 {
		text := fmt.Sprintf("bucket %d", binary.BigEndian.Uint16(key))
		if rest := key[2:]; len(rest) > 0 {
			text += ", " + part(rest, 0, widestBound)
		}
		return text
	}
	if text, likely := recordtext.Tuple(key); likely && len(key) <= widestBound {
		return text
	}
	differs := max(common(key, before), common(key, behind))
	if len(key) <= widestBound || differs < widestBound {
		return part(key, 0, widestBound)
	}
	from := max(differs-boundTail/2, boundHead)
	return part(key, 0, boundHead) + part(key, from, from+boundTail)
}

// part writes key[from:to], with a mark if more follows. It cuts no character.
func part(key []byte, from, to int) string {
	start := func(i int) int {
		for back := i; back > 0 && back > i-utf8.UTFMax; back-- {
			if utf8.RuneStart(key[back]) {
				return back
			}
		}
		return i
	}
	from = start(from)
	if to >= len(key) {
		return recordtext.Printable(key[from:])
	}
	return recordtext.Printable(key[from:start(to)]) + "…"
}

// common returns the length of the common prefix of two keys.
func common(a, b []byte) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}
