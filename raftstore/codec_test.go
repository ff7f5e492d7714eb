package raftstore

import (
	"errors"
	"slices"
	"testing"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/codectest"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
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
	{Name: "snapshot head", Proto: true, Samples: func() [][]byte {
		left, _ := sampleDescriptors()
		a := storefmt.AppliedState{Index: 12, Term: 6, TS: 9}
		return [][]byte{append([]byte{chunkHead}, storefmt.MustMarshal(&locuspb.SnapshotHead{
			Format: snapshotFormat, Id: make([]byte, 16), Descriptor_: api.DescriptorToProto(left), Index: 12, Term: 6, AppliedState: a.Encode(),
		})...)}
	}, Recode: func(b []byte) ([]byte, error) {
		head, desc, st, err := decodeSnapshotHead(b)
		if err != nil {
			return nil, err
		}
		if head == nil || desc == nil || uint64(st.Index) != head.Index {
			return nil, errors.New("a head without its parts")
		}
		return append([]byte{chunkHead}, storefmt.MustMarshal(head)...), nil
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

func fuzzDecoder(f *testing.F, name string) {
	codectest.Fuzz(f, decoders[slices.IndexFunc(decoders, func(d codectest.Decoder) bool { return d.Name == name })])
}

func FuzzSnapshotHead(f *testing.F)    { fuzzDecoder(f, "snapshot head") }
func FuzzSnapshotRecords(f *testing.F) { fuzzDecoder(f, "snapshot records") }
