package raftstore

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Digest is for tests; live ranges are compared by DigestRange. It returns a SHA-256 over a replica's replicated state:
// descriptor, applied state, sessions, data and key records as of its visible sequence. Replicas with equal applied
// indices have equal digests (Invariant: I2).
func (s *Store) Digest(id ids.RangeID) ([]byte, error) {
	r := s.replica(id)
	if r == nil {
		return nil, &api.RangeNotFoundError{Range: id}
	}
	r.mu.RLock()
	st := r.mu.state
	if st.desc == nil || st.gone || st.ingesting {
		r.mu.RUnlock()
		return nil, &api.RangeNotFoundError{Range: id}
	}
	seq := s.holds.Acquire(st.visible)
	r.mu.RUnlock()
	defer s.holds.Release(seq)
	h := sha256.New()
	h.Write(st.applied.Encode())
	h.Write(storefmt.EncodeDescriptor(st.desc))
	var size [8]byte
	spans := append([]keys.Span{storefmt.LocalSpan(id, storefmt.SuffixSession), storefmt.DataSpan(st.desc.Span)}, storefmt.RecordSpans(st.desc.Span)...)
	for _, span := range spans {
		it := s.engine.NewIterator(engine.IterOptions{Span: span, Seq: seq})
		for ; it.Valid(); it.Next() {
			for _, b := range [][]byte{it.Key(), it.Value()} {
				binary.BigEndian.PutUint64(size[:], uint64(len(b)))
				h.Write(size[:])
				h.Write(b)
			}
		}
		err := it.Err()
		it.Close()
		if err != nil {
			return nil, err
		}
	}
	return h.Sum(nil), nil
}
