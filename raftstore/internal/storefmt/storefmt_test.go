package storefmt

import (
	"reflect"
	"slices"
	"testing"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/codectest"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/merge"
)

func sampleDescriptors() (left, right *topology.Descriptor) {
	left = &topology.Descriptor{
		ID: 7, Span: keys.Span{Start: []byte("a"), End: []byte("m")}, Epoch: topology.Epoch{Conf: 3, Bounds: 9}, NextReplica: 6,
		Replicas: []topology.Replica{{Store: 1, ID: 1, Role: topology.Voter}, {Store: 9, ID: 5, Role: topology.Learner}},
	}
	right = left.Clone()
	right.ID, right.Span = 8, keys.Span{Start: []byte("m")}
	return left, right
}

// decoders are the package's decoders.
var decoders = []codectest.Decoder{
	{Name: "applied state", Samples: func() [][]byte {
		a := AppliedState{Index: 1, Term: 2, Count: 3, TS: 4, Closed: 5, Bytes: 6, Records: 1 << 60}
		swept := a
		swept.Swept = true
		swept.Expiries.First = 7
		swept.Expiries.Quarter = 8
		swept.Expiries.Written = 9
		frozen := a
		frozen.Merge = merge.State{Phase: merge.Frozen, Peer: 300, Epoch: topology.Epoch{Conf: 2, Bounds: 3}, Attempt: 4}
		return [][]byte{a.Encode(), swept.Encode(), frozen.Encode(), (&AppliedState{}).Encode()}
	}, Recode: func(b []byte) ([]byte, error) {
		a, err := DecodeApplied(b)
		if err != nil {
			return nil, err
		}
		return a.Encode(), nil
	}},
	{Name: "group record", Samples: func() [][]byte {
		return [][]byte{GroupMeta{Replica: 1}.Encode(), GroupMeta{Replica: 1 << 50, ParentRange: 7, ParentIndex: 9}.Encode()}
	}, Recode: func(b []byte) ([]byte, error) {
		m, err := DecodeGroupMeta(b)
		if err != nil {
			return nil, err
		}
		return m.Encode(), nil
	}},
	{Name: "descriptor change", Samples: func() [][]byte {
		left, right := sampleDescriptors()
		return [][]byte{EncodeChange(left, nil), EncodeChange(left, right)}
	}, Recode: func(b []byte) ([]byte, error) {
		left, right, err := DecodeChange(b)
		if err != nil {
			return nil, err
		}
		return EncodeChange(left, right), nil
	}},
}

func TestDecoders(t *testing.T) {
	for _, d := range decoders {
		t.Run(d.Name, func(t *testing.T) { codectest.Test(t, d) })
	}
}

func TestRecordsRoundTrip(t *testing.T) {
	left, right := sampleDescriptors()
	l, r, err := DecodeChange(EncodeChange(left, right))
	if err != nil || !reflect.DeepEqual(l, left) || !reflect.DeepEqual(r, right) {
		t.Fatalf("%+v %+v %v", l, r, err)
	}
	st := AppliedState{Index: 1, TS: 2}
	if got, err := DecodeApplied(st.Encode()); err != nil || got != st {
		t.Fatalf("%+v %v", got, err)
	}
}

func fuzzDecoder(f *testing.F, name string) {
	codectest.Fuzz(f, decoders[slices.IndexFunc(decoders, func(d codectest.Decoder) bool { return d.Name == name })])
}

func FuzzAppliedState(f *testing.F)     { fuzzDecoder(f, "applied state") }
func FuzzGroupRecord(f *testing.F)      { fuzzDecoder(f, "group record") }
func FuzzDescriptorChange(f *testing.F) { fuzzDecoder(f, "descriptor change") }
