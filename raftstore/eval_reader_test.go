package raftstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/gapcache"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/overlay"
)

// A failed iterator looks like one at its end. A function that wants only the first record of a span must not get the
// first pending write instead, and commit what it computes from that.
func TestAFailedScanDoesNotGoOnWithTheOverlay(t *testing.T) {
	e := engine.NewMemory(engine.Limits{})
	e.SetDiscard(2) // so that iterators at sequence 1 fail
	v := evalReader{store: &Store{engine: e, gaps: gapcache.New(gapcache.Options{})}, seq: 1, overlay: &overlay.Overlay{}}
	span, key := keys.Span{Start: []byte("a"), End: []byte("z")}, []byte("k")
	v.overlay.Put(string(key), entry.DataWrite{Key: key}, 1, 1)
	lock := keyrecord.Record{Kind: keyrecord.Lock, Key: key}
	v.overlay.PutRecord(string(lock.EncodeKey()), lock.EncodeValue(), 0)

	var failed *engine.DiscardedError
	require.ErrorAs(t, v.records(lock.Kind, span, func(*keyrecord.Record) bool { return false }), &failed)
	require.ErrorAs(t, v.scan(span, func(record) bool { return false }), &failed)
}
