package merge

import (
	"encoding/binary"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Append appends the encoding of s to dst.
func (s State) Append(dst []byte) []byte {
	dst = append(dst, byte(s.Phase))
	for _, n := range []uint64{uint64(s.Peer), s.Epoch.Conf, s.Epoch.Bounds, s.Attempt} {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// DecodeState is the inverse of State.Append.
func DecodeState(d *entry.Decoder) State {
	s := State{
		Phase: Phase(d.Byte()), Peer: ids.RangeID(d.Uvarint()),
		Epoch: topology.Epoch{Conf: d.Uvarint(), Bounds: d.Uvarint()}, Attempt: d.Uvarint(),
	}
	if s.Phase > Frozen || !s.Active() && s != (State{}) {
		d.Fail()
	}
	return s
}

// Encode returns the payload of the step's entry.
func (s Step) Encode() []byte {
	out := s.Next.Append([]byte{byte(s.Action)})
	out = binary.BigEndian.AppendUint64(out, uint64(s.LeftWrite))
	return binary.BigEndian.AppendUint64(out, uint64(s.RightWrite))
}

// DecodeStep is the inverse of Step.Encode.
func DecodeStep(payload []byte) (Step, error) {
	d := entry.NewDecoder(payload)
	s := Step{Action: Action(d.Byte()), Next: DecodeState(&d), LeftWrite: hlc.Timestamp(d.Uint64()), RightWrite: hlc.Timestamp(d.Uint64())}
	if s.Action < Want || s.Action > Clear {
		d.Fail()
	}
	return s, d.End("merge step")
}
