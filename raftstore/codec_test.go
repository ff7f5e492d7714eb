package raftstore

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/codectest"
	"github.com/locuskv/locus/raftstore/internal/entry"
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
		a := appliedState{Index: 1, Term: 2, Count: 3, TS: 4, Closed: 5, Bytes: 6, Records: 1 << 60}
		swept := a
		swept.Swept, swept.Expiries.First, swept.Expiries.Quarter, swept.Expiries.Written = true, 7, 8, 9
		return [][]byte{a.encode(), swept.encode(), (&appliedState{}).encode()}
	}, Recode: func(b []byte) ([]byte, error) {
		a, err := decodeApplied(b)
		if err != nil {
			return nil, err
		}
		return a.encode(), nil
	}},
	{Name: "group record", Samples: func() [][]byte {
		return [][]byte{groupMeta{Replica: 1}.encode(), groupMeta{Replica: 1 << 50, ParentRange: 7, ParentIndex: 9}.encode()}
	}, Recode: func(b []byte) ([]byte, error) {
		m, err := decodeGroupMeta(b)
		if err != nil {
			return nil, err
		}
		return m.encode(), nil
	}},
	{Name: "descriptor change", Samples: func() [][]byte {
		left, right := sampleDescriptors()
		return [][]byte{encodeChange(left, nil), encodeChange(left, right)}
	}, Recode: func(b []byte) ([]byte, error) {
		left, right, err := decodeChange(b)
		if err != nil {
			return nil, err
		}
		return encodeChange(left, right), nil
	}},
	{Name: "snapshot head", Proto: true, Samples: func() [][]byte {
		left, _ := sampleDescriptors()
		a := appliedState{Index: 12, Term: 6, TS: 9}
		return [][]byte{append([]byte{chunkHead}, mustMarshal(&locuspb.SnapshotHead{
			Format: snapshotFormat, Id: make([]byte, 16), Descriptor_: api.DescriptorToProto(left), Index: 12, Term: 6, AppliedState: a.encode(),
		})...)}
	}, Recode: func(b []byte) ([]byte, error) {
		head, desc, st, err := decodeSnapshotHead(b)
		if err != nil {
			return nil, err
		}
		if head == nil || desc == nil || uint64(st.Index) != head.Index {
			return nil, errors.New("a head without its parts")
		}
		return append([]byte{chunkHead}, mustMarshal(head)...), nil
	}},
	{Name: "snapshot records", List: true, Samples: func() [][]byte {
		return [][]byte{{}, entry.AppendBytes(entry.AppendBytes(nil, []byte("key")), []byte("value"))}
	}, Recode: func(b []byte) ([]byte, error) {
		var out []byte
		err := eachRecord(b, func(key, value []byte) error {
			out = entry.AppendBytes(entry.AppendBytes(out, key), value)
			return nil
		})
		return out, err
	}},
}

func TestDecoders(t *testing.T) {
	for _, d := range decoders {
		t.Run(d.Name, func(t *testing.T) { codectest.Test(t, d) })
	}
}

func TestRecordsRoundTrip(t *testing.T) {
	left, right := sampleDescriptors()
	l, r, err := decodeChange(encodeChange(left, right))
	if err != nil || !reflect.DeepEqual(l, left) || !reflect.DeepEqual(r, right) {
		t.Fatalf("%+v %+v %v", l, r, err)
	}
	st := appliedState{Index: 1, TS: 2}
	if got, err := decodeApplied(st.encode()); err != nil || got != st {
		t.Fatalf("%+v %v", got, err)
	}
}

func fuzzDecoder(f *testing.F, name string) {
	codectest.Fuzz(f, decoders[slices.IndexFunc(decoders, func(d codectest.Decoder) bool { return d.Name == name })])
}

func FuzzAppliedState(f *testing.F)     { fuzzDecoder(f, "applied state") }
func FuzzGroupRecord(f *testing.F)      { fuzzDecoder(f, "group record") }
func FuzzDescriptorChange(f *testing.F) { fuzzDecoder(f, "descriptor change") }
func FuzzSnapshotHead(f *testing.F)     { fuzzDecoder(f, "snapshot head") }
func FuzzSnapshotRecords(f *testing.F)  { fuzzDecoder(f, "snapshot records") }
