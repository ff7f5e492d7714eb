package pending_test

import (
	"fmt"
	"iter"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/backup/internal/pending"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// outboxRecord returns a message that appends a number to a key.
func outboxRecord(from, to []byte, n byte) *keyrecord.Record {
	m := &locuspb.Message{Key: to, Function: "append", Argument: fmt.Append(nil, n), Codec: uint32(locuspb.Codec_JSON)}
	id := append(make([]byte, keyrecord.MessageIDLen-1), n)
	return &keyrecord.Record{Kind: keyrecord.Outbox, Key: from, ID: id, Due: 1, Revision: 1, Body: must(m.MarshalVT())}
}

func sourceOf(records ...*keyrecord.Record) pending.Source {
	return func(span keys.Span) iter.Seq2[*locuspb.Change, error] {
		return func(yield func(*locuspb.Change, error) bool) {
			for _, r := range records {
				if span.Contains(r.EncodeKey()) && !yield(&locuspb.Change{Key: r.EncodeKey(), Value: r.EncodeValue()}, nil) {
					return
				}
			}
		}
	}
}

func TestPartsThatAreLeft(t *testing.T) {
	rec := outboxRecord([]byte("from"), nil, 1)
	rec.Body = must((&locuspb.Message{Key: []byte("a"), Parts: []*locuspb.WindowPart{{Key: []byte("a")}, {Key: []byte("b")}, {Key: []byte("c")}}}).MarshalVT())
	for left, want := range []string{"", "c:c", "b:bc"} {
		receipt := &keyrecord.Record{Kind: keyrecord.Receipt, Key: []byte("a"), ID: rec.ID, Pieces: []keyrecord.Piece{{Data: []byte{byte(left)}}}}
		var got strings.Builder
		for m, err := range pending.Undelivered(sourceOf(rec, receipt), keys.Span{}) {
			require.NoError(t, err)
			fmt.Fprintf(&got, "%s:", m.Key)
			for _, p := range m.Parts {
				got.Write(p.Key)
			}
		}
		require.Equal(t, want, got.String())
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
