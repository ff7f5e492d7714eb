package raftstore

import (
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// An entry with writes of triggers or messages says so in the range's record storefmt.SuffixCauses, which gets the entry's sequence
// like the writes. So whoever reads a change can tell which trigger has made it, and how many calls led to it.
// Triggers need that to end loops (rule Y6).

// addCaused is add for the writes of a call that the range has begun by itself.
func (b *batch) addCaused(writes []entry.DataWrite, c jobeval.Cause) {
	b.add(writes)
	// Only triggers read causes, so a cluster whose version has none keeps its entries without them.
	if c == (jobeval.Cause{}) || len(writes) == 0 || b.q.r.store.opts.Gate.Version() < version.Events && c.Job == "" {
		return
	}
	if b.causes == nil {
		b.causes = make(map[int]jobeval.Cause)
	}
	for _, w := range writes {
		b.causes[b.at[string(w.Key)]] = c
	}
}

// maxCausedKeys bounds the keys that the record of causes lists, so that it fits into a value. The others count as written by
// clients. An entry has so many only with limits above the default.
const maxCausedKeys = 50_000

// recordCauses adds the record of causes to the entry's current part, if it needs one.
func (b *batch) recordCauses() {
	if len(b.causes) == 0 {
		return
	}
	record, listed := &locuspb.Causes{}, make(map[jobeval.Cause]*locuspb.Cause)
	keys := 0
	for i := len(b.entry.Data) - len(b.at); i < len(b.entry.Data); i++ {
		c, ok := b.causes[i]
		if !ok || keys == maxCausedKeys {
			continue
		}
		if listed[c] == nil {
			listed[c] = &locuspb.Cause{Job: []byte(c.Job), Depth: c.Depth}
			record.Causes = append(record.Causes, listed[c])
		}
		listed[c].Keys, keys = append(listed[c].Keys, storefmt.CauseHash(b.entry.Data[i].Key)), keys+1
	}
	if len(listed) == 1 && len(b.causes) == len(b.at) {
		record.Causes[0].Keys = nil
	}
	b.entry.Local = append(b.entry.Local, entry.LocalWrite{Suffix: []byte{storefmt.SuffixCauses}, Value: storefmt.MustMarshal(record)})
}
