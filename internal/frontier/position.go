package frontier

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/wire"
)

// A position is an encoded frontier (docs/internals/format.md):
//
//	u8 format | in format 2: bytes cluster | bytes start | pieces | u32 CRC-32C of all before
//	piece: u8 existing | u64 done | bytes end
//
// Numbers are big endian, and bytes have their length before them as a uvarint. An empty end is the end of all keys.
const (
	formatPlain     = 1
	formatOfCluster = 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Errors of Decode.
var (
	ErrDamaged = errors.New("it is damaged, or is not the position of a watch")
	ErrNewer   = errors.New("it was made by a later release")
)

// Encode returns the frontier as a position that names no cluster.
func (f Frontier) Encode() []byte { return f.EncodeIn("") }

// EncodeIn returns the frontier as a position in a cluster. In any other one its timestamps mean nothing.
func (f Frontier) EncodeIn(cluster string) []byte {
	out := []byte{formatPlain}
	if cluster != "" {
		out = wire.AppendBytes([]byte{formatOfCluster}, []byte(cluster))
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

// DecodeIn is Decode, and also returns the cluster that the position names, if any.
func DecodeIn(position []byte) (f Frontier, cluster string, err error) {
	n := len(position) - crc32.Size
	if n < 1 || crc32.Checksum(position[:n], castagnoli) != binary.BigEndian.Uint32(position[n:]) {
		return nil, "", ErrDamaged
	}
	r := wire.NewReader(position[:n], ErrDamaged)
	switch r.Byte() {
	case formatPlain:
	case formatOfCluster:
		cluster = string(r.Bytes())
	default:
		return nil, "", ErrNewer
	}
	for start := r.Bytes(); r.Len() > 0; {
		existing, done, end := r.Byte(), r.Uint64(), r.Bytes()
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
		return nil, "", ErrDamaged
	}
	return f, cluster, nil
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
			p.Span.End, p.Done, p.Existing = next.Span.End, min(p.Done, next.Done), p.Existing || next.Existing
		}
		out = out.Append(p)
	}
	return out
}
