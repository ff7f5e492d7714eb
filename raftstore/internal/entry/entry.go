package entry

import (
	"encoding/binary"
	"slices"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Formats of the batch entry's encoding (docs/internals/format.md, "Batch entries"). An entry gets format 1 whenever it can be
// written in it, whatever the cluster's version is (rule R6).
const (
	format1 = 1
	format2 = 2
)

// Kind says what an entry does besides writing data.
type Kind uint8

const (
	// KindBatch only writes data. It may be empty, to close a timestamp.
	KindBatch Kind = 1
	// KindSplit divides the range; its payload is the parent's new descriptor and the child's.
	KindSplit Kind = 2
	// KindReplicas changes the replica set; it is the context of a Raft configuration change, and its payload is the
	// new descriptor.
	KindReplicas Kind = 3
	// KindMerge is a step of a merge; its payload is a merge.Step.
	KindMerge Kind = 4
)

// Batch is the content of one Raft entry of a range. It is accepted if the Raft term is Term, the range's bounds epoch
// is Bounds and the range's count of accepted entries is Base. So all replicas accept or refuse it alike (rule A1).
type Batch struct {
	Kind   Kind
	Term   ids.Term      // the term in which it was evaluated
	Base   uint64        // the count of accepted entries that its evaluation was based on
	Bounds uint64        // the bounds epoch at its evaluation
	TS     hlc.Timestamp // the timestamp of its last part
	Closed hlc.Timestamp // no later entry has a timestamp at or below it
	// Local are writes to the range's own records, which are its sessions.
	Local []LocalWrite
	// Data are writes to user data.
	Data []DataWrite
	// Records are writes to the records that belong to keys of the range (package keyrecord).
	Records []RecordWrite
	// Cuts divide the three lists into parts. With cuts, a list may have a key several times.
	Cuts []Cut
	// Payload depends on Kind.
	Payload []byte
	// Sweep is set if the entry deletes expired records, or ends a scan for them.
	Sweep *Sweep
	// Exact says that Replaced is the size of the keys and values that Data and Records replace or delete (rule A11).
	Exact    bool
	Replaced uint64
}

// LocalWrite sets one of the range's own records, or deletes it if Value is nil. Suffix is the record's key without the
// range's prefix.
type LocalWrite struct {
	Suffix []byte
	Value  []byte
}

// DataWrite sets or deletes one key. Key is a global key.
type DataWrite struct {
	Key     []byte
	Value   []byte
	Delete  bool
	Expires hlc.Timestamp
	// TS is the write's own timestamp; 0: that of its entry.
	TS hlc.Timestamp
}

// Timestamp returns the timestamp of one of the entry's writes. REQUIRES: the entry has no cuts, as in Parts.
func (e *Batch) Timestamp(w *DataWrite) hlc.Timestamp {
	if w.TS != 0 {
		return w.TS
	}
	return e.TS
}

// ChangesRecords reports whether a read at the entry's timestamp may differ from one just before it.
func (e *Batch) ChangesRecords() bool {
	return e.Kind != KindBatch || len(e.Data) > 0 || len(e.Records) > 0
}

// RecordWrite sets a record that belongs to a key, or deletes it if Value is nil. Key is the record's key in the engine
// without the prefix that all of them have.
type RecordWrite struct {
	Key   []byte
	Value []byte
}

// Size estimates the bytes that the write takes in an entry and in the engine.
func (w *RecordWrite) Size() int { return len(w.Key) + len(w.Value) + keys.WriteOverhead }

// maxPresized bounds the number of writes that Decode allocates room for before it has decoded them.
const maxPresized = 4096

// Size estimates the bytes that the write takes in an entry and in the engine.
func (w *DataWrite) Size() int { return len(w.Key) + len(w.Value) + keys.WriteOverhead }

const (
	flagDelete  = 1
	flagExpires = 2
	flagTS      = 4 // in format 2 only
)

// SizeBound is an upper bound of the bytes that Append appends, unless the entry is a sweep.
func (e *Batch) SizeBound() int {
	const lengths = 3 * binary.MaxVarintLen64 // of a key, a value and an expiry
	n := 128 + len(e.Payload) + len(e.Cuts)*lengths
	for i := range e.Local {
		n += len(e.Local[i].Suffix) + len(e.Local[i].Value) + lengths
	}
	for i := range e.Data {
		n += len(e.Data[i].Key) + len(e.Data[i].Value) + lengths
	}
	for i := range e.Records {
		n += len(e.Records[i].Key) + len(e.Records[i].Value) + lengths
	}
	return n
}

// Append appends the encoding of e to dst. It allocates at most once, unless the entry is a sweep.
func Append(dst []byte, e *Batch) []byte {
	dst = slices.Grow(dst, e.SizeBound())
	if e.needsFormat2() {
		return appendSections(appendHeader(dst, format2, e), e)
	}
	dst = appendHeader(dst, format1, e)
	dst = appendLocal(dst, e.Local)
	dst = appendData(dst, e.Data)
	return AppendBytes(dst, e.Payload)
}

// appendHeader appends the fields that both formats begin with.
func appendHeader(dst []byte, format byte, e *Batch) []byte {
	dst = append(dst, format, byte(e.Kind))
	dst = binary.AppendUvarint(dst, uint64(e.Term))
	dst = binary.AppendUvarint(dst, e.Base)
	dst = binary.AppendUvarint(dst, e.Bounds)
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.TS))
	return binary.BigEndian.AppendUint64(dst, uint64(e.Closed))
}

// Identify returns the term and the base of an encoded entry, without decoding or validating the rest.
func Identify(data []byte) (term ids.Term, base uint64) {
	d := NewDecoder(data)
	d.Byte() // format
	d.Byte() // kind
	return ids.Term(d.Uvarint()), d.Uvarint()
}

// TimestampOf returns the timestamp of an encoded entry, without decoding or validating the rest. It is 0 for an entry
// without data.
func TimestampOf(data []byte) hlc.Timestamp {
	if len(data) == 0 {
		return 0
	}
	d := NewDecoder(data)
	d.Byte()    // format
	d.Byte()    // kind
	d.Uvarint() // term
	d.Uvarint() // base
	d.Uvarint() // bounds
	return hlc.Timestamp(d.Uint64())
}

func appendLocal(dst []byte, writes []LocalWrite) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(writes)))
	for i := range writes {
		dst = AppendBytes(dst, writes[i].Suffix)
		dst = AppendBytes(dst, writes[i].Value)
	}
	return dst
}

func appendData(dst []byte, writes []DataWrite) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(writes)))
	for i := range writes {
		dst = appendDataWrite(dst, &writes[i])
	}
	return dst
}

func appendDataWrite(dst []byte, w *DataWrite) []byte {
	var flags byte
	if w.Delete {
		flags |= flagDelete
	}
	if w.Expires != 0 {
		flags |= flagExpires
	}
	if w.TS != 0 {
		flags |= flagTS
	}
	dst = append(dst, flags)
	dst = AppendBytes(dst, w.Key)
	if w.Expires != 0 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(w.Expires))
	}
	if w.TS != 0 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(w.TS))
	}
	if !w.Delete {
		dst = AppendBytes(dst, w.Value)
	}
	return dst
}

// HasRecords reports whether an encoded entry has format 2 or a later one, which programs that support only version 1 of a
// cluster can't read.
func HasRecords(data []byte) bool { return len(data) > 0 && data[0] > format1 }

// KindOf returns the kind of an encoded entry without decoding the rest. An entry without data, which a new leader
// proposes first, counts as a batch.
func KindOf(data []byte) Kind {
	if len(data) < 2 {
		return KindBatch
	}
	return Kind(data[1])
}

// Decode decodes an entry. The result's slices point into data.
//
// Rule R5: Unknown entry content stops the store.
// An unknown format, kind, section or flag is an *UnknownEntryError, which stops the store before any part of the entry
// is applied. A newer binary resumes at the same entry.
//
// Without it: a replica mistakes a merge for a descriptor change, or skips a section, and diverges from the others.
//
// Tests: TestUnknownContentIsRefused.
func Decode(data []byte) (*Batch, error) {
	d := NewDecoder(data)
	format := d.Byte()
	e := &Batch{Kind: Kind(d.Byte())}
	if !d.Failed() && format != format1 && format != format2 {
		return nil, &UnknownEntryError{What: "format", Number: uint64(format)}
	}
	if !d.Failed() && (e.Kind < KindBatch || e.Kind > KindMerge) {
		return nil, &UnknownEntryError{What: "kind", Number: uint64(e.Kind)}
	}
	e.Term = ids.Term(d.Uvarint())
	e.Base = d.Uvarint()
	e.Bounds = d.Uvarint()
	e.TS = hlc.Timestamp(d.Uint64())
	e.Closed = hlc.Timestamp(d.Uint64())
	if format == format2 {
		d.sections(e)
	} else {
		e.Local = d.local()
		e.Data = d.data(flagDelete | flagExpires)
		e.Payload = d.Bytes()
	}
	if err := d.End("batch entry"); err != nil {
		return nil, err
	}
	return e, nil
}

func (d *Decoder) local() (writes []LocalWrite) {
	for n := d.Count(2); n > 0 && !d.Failed(); n-- {
		w := LocalWrite{Suffix: d.Bytes(), Value: d.Bytes()}
		if len(w.Value) == 0 {
			w.Value = nil
		}
		writes = append(writes, w)
	}
	return writes
}

// data decodes a list of user writes that may have the given flags.
func (d *Decoder) data(known byte) []DataWrite {
	n := d.Count(2)
	writes := slices.Grow([]DataWrite(nil), min(n, maxPresized))
	for ; n > 0 && !d.Failed(); n-- {
		writes = append(writes, d.dataWrite(known))
	}
	return writes
}

func (d *Decoder) dataWrite(known byte) DataWrite {
	flags := d.Byte()
	if unknown := flags &^ known; unknown != 0 {
		d.FailWith(&UnknownEntryError{What: "flags of a write", Number: uint64(unknown)})
	}
	w := DataWrite{Key: d.Bytes(), Delete: flags&flagDelete != 0}
	if flags&flagExpires != 0 {
		w.Expires = hlc.Timestamp(d.Uint64())
	}
	if flags&flagTS != 0 {
		w.TS = hlc.Timestamp(d.Uint64())
	}
	if !w.Delete {
		w.Value = d.Bytes()
	}
	return w
}
