package session

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// ID names a session.
type ID [16]byte

// ClientID is the part that the ids of a client's sessions have in common. The client library derives them from one id
// by changing the last two bytes.
type ClientID [14]byte

// Client returns the id of the client that the session belongs to.
func (id ID) Client() ClientID { return ClientID(id[:len(ClientID{})]) }

// poolID is the part that a client's sessions for commands of one kind have in common. Commands that may be retried for
// long have sessions of their own.
type poolID [15]byte

func (id ID) pool() poolID { return poolID(id[:len(poolID{})]) }

// Result is the outcome of one command. It is kept until the client's floor exceeds its number.
type Result struct {
	Number uint64
	Place  uint32
	Kind   ResultKind
	Result []byte
	TS     hlc.Timestamp
}

// Size returns the bytes that the result counts in the table.
func (r *Result) Size() int { return resultOverhead + len(r.Result) }

// ResultKind is the way in which a command ended.
type ResultKind uint8

const (
	// Lost: the command was applied, and its result was too large to keep.
	Lost ResultKind = 0
	// Applied: the command was applied. Result is the CallResponse of a call or the WriteResponse of a write.
	Applied ResultKind = 1
	// Refused: the command had no effect, and Result is the Error. A refusal is recorded if an earlier attempt may
	// still be on its way: that attempt must not succeed after the client has been told of the refusal.
	Refused ResultKind = 2
)

// Delta is the change that one entry makes to one session. It is written as one record of the range. If a session had a
// single record, each entry would rewrite the results of all commands that are in flight, which can be hundreds.
type Delta struct {
	// TS is the highest first_attempt of all the session's commands so far. Each record repeats it, as it repeats the
	// floor. Otherwise the record of the longest-lived command could be deleted when the floor passes that command, and
	// the session would end too early (rule B2).
	TS      hlc.Timestamp
	Floor   uint64
	Results []Result
	highest uint64 // the highest number that Add has had
}

// Add adds the result of a command.
func (d *Delta) Add(r Result) {
	d.Results, d.highest = append(d.Results, r), max(d.highest, r.Number)
}

// Find returns the result of a command that was added with Add; nil if there is none. Almost all commands come in the
// order of their numbers, and an import has thousands in a batch, so the results are rarely searched.
func (d *Delta) Find(number uint64) *Result {
	if number > d.highest {
		return nil
	}
	for i := range d.Results {
		if d.Results[i].Number == number {
			return &d.Results[i]
		}
	}
	return nil
}

// format is the version of the encoding (docs/internals/format.md, "Session record").
const format = 1

func (d *Delta) encode() []byte {
	out := []byte{format}
	out = binary.BigEndian.AppendUint64(out, uint64(d.TS))
	out = binary.AppendUvarint(out, d.Floor)
	out = binary.AppendUvarint(out, uint64(len(d.Results)))
	for i := range d.Results {
		r := &d.Results[i]
		out = binary.AppendUvarint(out, r.Number)
		out = binary.AppendUvarint(out, uint64(r.Place))
		out = binary.BigEndian.AppendUint64(out, uint64(r.TS))
		out = append(out, byte(r.Kind))
		out = entry.AppendBytes(out, r.Result)
	}
	return out
}

func decodeDelta(b []byte) (Delta, error) {
	d := entry.NewDecoder(b)
	d.Format("session record", format)
	s := Delta{TS: hlc.Timestamp(d.Uint64()), Floor: d.Uvarint()}
	for n := d.Count(12); n > 0 && d.Err() == nil; n-- {
		r := Result{Number: d.Uvarint(), Place: uint32(d.Uvarint()), TS: hlc.Timestamp(d.Uint64())}
		if r.Kind = ResultKind(d.Byte()); r.Kind > Refused {
			d.Fail()
		}
		r.Result = slices.Clone(d.Bytes())
		s.Results = append(s.Results, r)
	}
	return s, d.End("session record")
}

// KeepsText returns when a session ends if one of its records has a result from a timestamp or earlier that may contain
// keys or values. Otherwise it returns 0. The result of a write has only numbers.
func KeepsText(record []byte, from hlc.Timestamp) (until hlc.Timestamp, err error) {
	d, err := decodeDelta(record)
	for _, r := range d.Results {
		var w locuspb.WriteResponse
		if r.TS <= from && (r.Kind == Refused || w.UnmarshalVT(r.Result) != nil || len(w.ProtoReflect().GetUnknown()) > 0) {
			return d.TS.Add(Window), err
		}
	}
	return 0, err
}

// Suffix is the first byte of the suffix of a session record's key. The session's id and the record's slot follow
// (see Table.Record).
const Suffix = 's'

const (
	suffixLen = 1 + len(ID{}) + 8
	// prefixLen is the length of what precedes the suffix in the engine's key: a kind and the range's id.
	prefixLen = 1 + 8
)

func suffix(id ID, slot uint64) []byte {
	out := make([]byte, 0, suffixLen)
	out = append(out, Suffix)
	out = append(out, id[:]...)
	return binary.BigEndian.AppendUint64(out, slot)
}

// parseKey splits a session record's engine key.
func parseKey(key []byte) (id ID, slot uint64, err error) {
	if len(key) != prefixLen+suffixLen {
		return id, 0, fmt.Errorf("raftstore: session key %q has length %d", key, len(key))
	}
	rest := key[prefixLen+1:]
	copy(id[:], rest)
	return id, binary.BigEndian.Uint64(rest[len(id):]), nil
}

func parseID(p *locuspb.Session) (ID, error) {
	if p == nil || len(p.Id) != 16 || p.Number == 0 {
		return ID{}, &api.InvalidArgumentError{Reason: "a command needs a session of 16 bytes and a number above 0"}
	}
	return ID(p.Id), nil
}

// Split returns the parent's session table for the child of a split, as one record per session, with base in its key
// (rule B5). span has the engine keys of the parent's records, which are read as of seq. The result is in key order, so
// that every replica writes the same.
func Split(e engine.Engine, span keys.Span, seq ids.Seq, base uint64) ([]entry.LocalWrite, error) {
	it := e.NewIterator(engine.IterOptions{Span: span, Seq: seq})
	defer it.Close()
	var (
		out     []entry.LocalWrite
		current ID
		merged  *Delta
	)
	flush := func() {
		if merged == nil {
			return
		}
		merged.Results = slices.DeleteFunc(merged.Results, func(r Result) bool { return r.Number < merged.Floor })
		slices.SortFunc(merged.Results, func(a, b Result) int { return cmp.Compare(a.Number, b.Number) })
		out = append(out, entry.LocalWrite{Suffix: suffix(current, base), Value: merged.encode()})
	}
	for ; it.Valid(); it.Next() {
		sid, _, err := parseKey(it.Key())
		if err != nil {
			return nil, err
		}
		delta, err := decodeDelta(it.Value())
		if err != nil {
			return nil, err
		}
		if merged == nil || sid != current {
			flush()
			current, merged = sid, &Delta{}
		}
		merged.TS = max(merged.TS, delta.TS)
		merged.Floor = max(merged.Floor, delta.Floor)
		merged.Results = append(merged.Results, delta.Results...)
	}
	flush()
	return out, it.Err()
}
