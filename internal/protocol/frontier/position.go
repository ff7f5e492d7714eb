package frontier

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// A position is an encoded frontier (docs/internals/format.md):
//
//	u8 format | from format 2: bytes cluster | from format 3: types | bytes start | pieces | u32 CRC-32C of all before
//	types: uvarint count | for each field: bytes name | bytes type
//	piece: u8 existing | u64 done | bytes end
//
// Numbers are big endian, and bytes have their length before them as a uvarint. An empty end is the end of all keys.
const (
	formatPlain     = 1
	formatOfCluster = 2
	formatWithTypes = 3
	formatExpiries  = 4 // like format 3, for a watch that delivers expiries; it needs version.SafeDefaults
)

// Origin is what all positions of a watch keep from its beginning.
type Origin struct {
	Cluster  string            // in any other cluster, the timestamps mean nothing
	Types    map[string]string // the declared types by which its condition compares fields
	Expiries bool              // a watch that resumes delivers expiries without being asked to
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Errors of Decode.
var (
	ErrDamaged = errors.New("it is damaged, or is not the position of a watch")
	ErrNewer   = errors.New("it was made by a later release")
)

// Encode returns the frontier as a position that names no cluster.
func (f Frontier) Encode() []byte { return f.EncodeIn(Origin{}) }

// EncodeIn returns the frontier as a position of a watch, in the oldest format that can hold its origin.
func (f Frontier) EncodeIn(o Origin) []byte {
	out := []byte{formatPlain}
	switch {
	case len(o.Types) > 0 || o.Expiries:
		out = wire.AppendBytes([]byte{formatWithTypes}, []byte(o.Cluster))
		if o.Expiries {
			out[0] = formatExpiries
		}
		out = binary.AppendUvarint(out, uint64(len(o.Types)))
		for _, name := range slices.Sorted(maps.Keys(o.Types)) {
			out = wire.AppendBytes(wire.AppendBytes(out, []byte(name)), []byte(o.Types[name]))
		}
	case o.Cluster != "":
		out = wire.AppendBytes([]byte{formatOfCluster}, []byte(o.Cluster))
	}
	out = wire.AppendBytes(out, f[0].Span.Start)
	for _, p := range f {
		existing := byte(0)
		if p.Existing {
			existing = 1
		}
		out = wire.AppendBytes(binary.BigEndian.AppendUint64(append(out, existing), uint64(p.Done)), p.Span.End)
	}
	return binary.BigEndian.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// ExtraBytes returns about how much the pieces after the first add to the position.
func (f Frontier) ExtraBytes() (n int) {
	for _, p := range f[1:] {
		n += 10 + len(p.Span.Start)
	}
	return n
}

// Decode decodes a position. The keys of the result point into it.
func Decode(position []byte) (Frontier, error) {
	f, _, err := DecodeIn(position)
	return f, err
}

// DecodeIn is Decode, and also returns the position's origin.
func DecodeIn(position []byte) (f Frontier, o Origin, err error) {
	n := len(position) - crc32.Size
	if n < 1 || crc32.Checksum(position[:n], castagnoli) != binary.BigEndian.Uint32(position[n:]) {
		return nil, Origin{}, ErrDamaged
	}
	r := wire.NewReader(position[:n], ErrDamaged)
	switch format := r.Byte(); format {
	case formatPlain:
	case formatOfCluster:
		o.Cluster = string(r.Bytes())
	case formatWithTypes, formatExpiries:
		o = Origin{Cluster: string(r.Bytes()), Types: map[string]string{}, Expiries: format == formatExpiries}
		for n := r.Uvarint(); n > 0 && !r.Failed(); n-- {
			name, declared := r.Bytes(), r.Bytes()
			if !utf8.Valid(name) || !utf8.Valid(declared) { // a request could not carry them
				r.Fail()
			}
			o.Types[string(name)] = string(declared)
		}
	default:
		return nil, Origin{}, ErrNewer
	}
	for start := r.Bytes(); r.Len() > 0; {
		existing := r.Byte()
		done := r.Uint64()
		end := r.Bytes()
		if len(end) == 0 {
			end = nil
		}
		p := Piece{Span: keys.Span{Start: start, End: end}, Existing: existing == 1, Done: hlc.Timestamp(done)}
		if len(start) == 0 || existing > 1 || p.Span.Empty() || p.Done == 0 {
			r.Fail()
		}
		f, start = f.Append(p), end
	}
	if r.Failed() || len(f) == 0 {
		return nil, Origin{}, ErrDamaged
	}
	return f, o, nil
}

// Coarser returns a frontier with half as many pieces. Neighbours share the lower timestamp, so whoever goes on from it reads
// some changes again, and misses none.
//
// NB: if only one of two neighbours has existing records left, all records of both are read again.
func (f Frontier) Coarser() (out Frontier) {
	for i := 0; i < len(f); i += 2 {
		p := f[i]
		if i+1 < len(f) {
			next := f[i+1]
			p.Span.End = next.Span.End
			p.Done = min(p.Done, next.Done)
			p.Existing = p.Existing || next.Existing
		}
		out = out.Append(p)
	}
	return out
}
