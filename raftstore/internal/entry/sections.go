package entry

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// Sections of format 2. Each follows its tag and its length, so that a later format can add more.
const (
	sectionLocal       = 1
	sectionData        = 2
	sectionRecords     = 3
	sectionDescriptors = 4 // the payload
	sectionSweep       = 5
	sectionReplaced    = 6
	sectionCuts        = 7
)

// suffixSession begins the keys of sessions, the only records of a range that format 1 has.
const suffixSession = 's'

// UnknownEntryError reports an entry with something that this version does not know. The store stops before anything of
// the entry is written, and a newer version continues with the same entry.
type UnknownEntryError struct {
	What   string // what is unknown
	Number uint64
}

func (e *UnknownEntryError) Error() string {
	return fmt.Sprintf("raftstore: a log entry was written by a newer version of Locus (%s %d): start that version, or a later one, on this directory", e.What, e.Number)
}

// needsFormat2 reports whether format 1 can't express the entry.
//
// Rule R6: The old format is used whenever it is sufficient.
// An entry or snapshot uses format 2 only if format 1 cannot express its content, regardless of the cluster version.
// For snapshots, raftstore's snapshotReader.format decides.
//
// Without it: during a rolling upgrade, new nodes write entries that stop the old ones.
//
// Tests: in raftstore, TestR6OldFormatsWhereverTheySuffice.
func (e *Batch) needsFormat2() bool {
	if len(e.Records) > 0 || e.Sweep != nil || e.Exact || len(e.Cuts) > 0 {
		return true
	}
	for i := range e.Local {
		if s := e.Local[i].Suffix; len(s) == 0 || s[0] != suffixSession {
			return true
		}
	}
	for i := range e.Data {
		if e.Data[i].TS != 0 {
			return true
		}
	}
	return false
}

// appendSections appends the sections that are not empty, in the order of their tags.
func appendSections(dst []byte, e *Batch) []byte {
	count := len(dst)
	dst = append(dst, 0) // one byte is enough for the number of sections
	add := func(tag byte, appendContent func([]byte) []byte) {
		dst[count]++
		start := len(dst) + 1
		dst = appendContent(append(dst, tag))
		var length [binary.MaxVarintLen64]byte
		dst = slices.Insert(dst, start, binary.AppendUvarint(length[:0], uint64(len(dst)-start))...)
	}
	if len(e.Local) > 0 {
		add(sectionLocal, func(b []byte) []byte { return appendLocal(b, e.Local) })
	}
	if len(e.Data) > 0 {
		add(sectionData, func(b []byte) []byte { return appendData(b, e.Data) })
	}
	if len(e.Records) > 0 {
		add(sectionRecords, func(b []byte) []byte { return appendRecords(b, e.Records) })
	}
	if len(e.Payload) > 0 {
		add(sectionDescriptors, func(b []byte) []byte { return append(b, e.Payload...) })
	}
	if s := e.Sweep; s != nil {
		add(sectionSweep, func(b []byte) []byte { return s.Left.Append(binary.AppendUvarint(b, s.Bytes)) })
	}
	if e.Exact {
		add(sectionReplaced, func(b []byte) []byte { return binary.AppendUvarint(b, e.Replaced) })
	}
	if len(e.Cuts) > 0 {
		add(sectionCuts, func(b []byte) []byte { return appendCuts(b, e.Cuts) })
	}
	return dst
}

func appendRecords(dst []byte, writes []RecordWrite) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(writes)))
	for i := range writes {
		dst = AppendBytes(dst, writes[i].Key)
		dst = AppendBytes(dst, writes[i].Value)
	}
	return dst
}

// sections decodes the sections of format 2. Their tags must rise, so that none occurs twice.
func (d *Decoder) sections(e *Batch) {
	last := uint64(0)
	for n := d.Count(2); n > 0 && !d.Failed(); n-- {
		tag := d.Uvarint()
		if !d.Failed() && tag <= last {
			d.Fail()
		}
		last = tag
		s := NewDecoder(d.Bytes())
		switch {
		case d.Failed():
			return
		case tag == sectionLocal:
			e.Local = s.local()
		case tag == sectionData:
			e.Data = s.data(flagDelete | flagExpires | flagTS)
		case tag == sectionRecords:
			e.Records = s.records()
		case tag == sectionDescriptors:
			e.Payload = s.Take(uint64(s.Len()))
		case tag == sectionSweep:
			e.Sweep = &Sweep{Bytes: s.Uvarint(), Left: s.Expiries()}
		case tag == sectionReplaced:
			e.Exact, e.Replaced = true, s.Uvarint()
		case tag == sectionCuts:
			e.Cuts = s.cuts(e.End())
		default:
			d.FailWith(&UnknownEntryError{What: "section", Number: tag})
			return
		}
		if err := s.End("section of a batch entry"); err != nil {
			d.FailWith(err)
		}
	}
}

func (d *Decoder) records() []RecordWrite {
	n := d.Count(2)
	writes := slices.Grow([]RecordWrite(nil), min(n, maxPresized))
	for ; n > 0 && !d.Failed(); n-- {
		w := RecordWrite{Key: d.Bytes(), Value: d.Bytes()}
		if len(w.Value) == 0 {
			w.Value = nil
		}
		writes = append(writes, w)
	}
	return writes
}
