package retention

import (
	"encoding/binary"
	"testing"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/codectest"
	"github.com/locuskv/locus/raftstore/engine"
)

var decoder = codectest.Decoder{
	Name:  "lineage",
	Proto: true,
	Samples: func() [][]byte {
		h := NewHistory(7, 3, 4)
		return [][]byte{h.Encode(), h.Child(7, 8, 20, 200).Encode()}
	},
	Recode: func(b []byte) ([]byte, error) {
		h, err := DecodeHistory(b)
		if err != nil {
			return nil, err
		}
		return h.Encode(), nil
	},
}

func TestDecodeHistory(t *testing.T) { codectest.Test(t, decoder) }

func FuzzLineage(f *testing.F) { codectest.Fuzz(f, decoder) }

// records stores a timestamp of eight bytes as the whole applied state.
type records struct{}

func (records) Key(id ids.RangeID) []byte { return []byte{'r', byte(id)} }

func (records) Timestamp(state []byte) (hlc.Timestamp, error) {
	return hlc.Timestamp(binary.BigEndian.Uint64(state)), nil
}

// Range 1 has an entry at each odd sequence, with ten times the sequence as its timestamp. Range 2 is split off at
// sequence 21, and has an entry at 30. Recovery has undone (11, 14]: the engine has the same state there as at 11.
func TestAt(t *testing.T) {
	e := engine.NewMemory(engine.Limits{})
	write := func(id ids.RangeID, seq ids.Seq) {
		state := binary.BigEndian.AppendUint64(nil, uint64(10*seq))
		if err := e.Apply([]engine.Batch{{Seq: seq, Ops: []engine.Op{{Key: records{}.Key(id), Value: state}}}}); err != nil {
			t.Fatal(err)
		}
	}
	parent := NewHistory(1, 0, 10)
	for seq := ids.Seq(1); seq < 21; seq += 2 {
		if seq != 13 {
			write(1, seq)
			parent.Add(hlc.Timestamp(10*seq), seq)
		}
	}
	write(2, 21)
	write(2, 30)
	child := parent.Child(1, 2, 21, 210)
	if parent.Oldest() != 10 || child.Oldest() != 10 {
		t.Fatalf("the oldest timestamps are %s and %s", parent.Oldest(), child.Oldest())
	}
	states := States{Engine: e, Records: records{}, Undone: []Interval{{Lo: 11, Hi: 14}}}
	for _, tc := range []struct {
		what            string
		h               *History
		t               hlc.Timestamp
		oldest, visible ids.Seq
		want            ids.Seq // 0: it can't be read
	}{
		{"the timestamp of an entry", parent, 50, 0, 19, 6},
		{"between two entries", parent, 65, 0, 19, 6},
		{"the last entry", parent, 190, 0, 19, 19},
		{"before the next entry, across an undone interval", parent, 110, 0, 19, 14},
		{"before the range's history", parent, 9, 0, 19, 0},
		{"at the discard sequence", parent, 50, 6, 19, 6},
		{"below the discard sequence", parent, 50, 7, 19, 0},
		{"after the split", child, 210, 0, 30, 29},
		{"before the split", child, 70, 0, 30, 8},
		{"the parent's last state", child, 200, 0, 30, 20},
	} {
		seq, ok, err := tc.h.SpanAt(states, keys.Span{}, tc.t, tc.oldest, tc.visible)
		if err != nil || ok != (tc.want != 0) || seq != tc.want {
			t.Errorf("%s: sequence %d, %v, %v; want %d", tc.what, seq, ok, err, tc.want)
		}
	}
}

// TestOldestAfterManySplits: a range that has forgotten its first ancestors does not claim their history.
func TestOldestAfterManySplits(t *testing.T) {
	h := NewHistory(1, 0, 10)
	for id := ids.RangeID(2); id <= maxLineage+4; id++ {
		h = h.Child(id-1, id, ids.Seq(10*id), hlc.Timestamp(100*id))
	}
	if got := h.Oldest(); got != 500 {
		t.Fatalf("the oldest timestamp is %d, but the oldest ancestor was split off at 500", got)
	}
}
