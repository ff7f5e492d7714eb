package session

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/locuskv/locus/internal/testutil/codectest"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

var (
	deltaDecoder = codectest.Decoder{
		Name: "session delta",
		Samples: func() [][]byte {
			d := &Delta{TS: 77, Floor: 3, Results: []Result{
				{Number: 3, Place: 1, Kind: Applied, TS: 70, Result: []byte("result")}, {Number: 9, TS: 71},
			}}
			return [][]byte{d.encode(), (&Delta{}).encode()}
		},
		Recode: func(b []byte) ([]byte, error) {
			d, err := decodeDelta(b)
			if err != nil {
				return nil, err
			}
			return d.encode(), nil
		},
	}
	keyDecoder = codectest.Decoder{
		Name:    "session key",
		Samples: func() [][]byte { return [][]byte{rangeKey(suffix(ID{1, 2}, 9))} },
		Recode: func(b []byte) ([]byte, error) {
			id, base, err := parseKey(b)
			if err != nil {
				return nil, err
			}
			return append(bytes.Clone(b[:prefixLen]), suffix(id, base)...), nil
		},
	}
)

func TestDecoders(t *testing.T) {
	for _, d := range []codectest.Decoder{deltaDecoder, keyDecoder} {
		t.Run(d.Name, func(t *testing.T) { codectest.Test(t, d) })
	}
}

func FuzzSessionDelta(f *testing.F) { codectest.Fuzz(f, deltaDecoder) }
func FuzzSessionKey(f *testing.F)   { codectest.Fuzz(f, keyDecoder) }

// A list's length is checked against the remaining input before anything is allocated.
func TestDecodeChecksLengthsBeforeItAllocates(t *testing.T) {
	delta := (&Delta{}).encode()
	if _, err := decodeDelta(binary.AppendUvarint(delta[:len(delta)-1], 1<<40)); !errors.Is(err, entry.ErrShort) {
		t.Fatalf("got %v", err)
	}
}
