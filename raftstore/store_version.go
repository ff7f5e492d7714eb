package raftstore

import (
	"encoding/binary"

	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// The log of a store has the version at which its cluster runs, so that the store's gate is open again at once after a
// restart. A cluster at version.First has no such record.

const clusterVersionFormat = 1

func clusterVersionRecord(n version.Number) raftlog.StoreRecord {
	return raftlog.StoreRecord{Kind: storefmt.RecordClusterVersion, Value: binary.AppendUvarint([]byte{clusterVersionFormat}, uint64(n))}
}

// readClusterVersion returns the version that the log has; version.First if it has none.
func readClusterVersion(l raftlog.Log) (version.Number, error) {
	n := version.First
	for _, rec := range l.StoreRecords(storefmt.RecordClusterVersion) {
		d := entry.NewDecoder(rec.Value)
		d.Format("cluster version", clusterVersionFormat)
		n = version.Number(d.Uvarint())
		if err := d.End("cluster version"); err != nil {
			return 0, err
		}
	}
	return n, nil
}

// WriteClusterVersion durably records the cluster's version in the log of a store that is not open yet.
func WriteClusterVersion(l raftlog.Log, n version.Number) error {
	if n == version.First {
		return nil
	}
	return appendSync(l, raftlog.Batch{Store: []raftlog.StoreRecord{clusterVersionRecord(n)}})
}

// RaiseClusterVersion records that the cluster runs at a version, and then opens Options.Gate. REQUIRES: older programs
// already refuse the store's data directory.
func (s *Store) RaiseClusterVersion(n version.Number) {
	if s.opts.Gate.Version() >= n {
		return
	}
	s.logWriter.append(&appendTask{
		extra:   raftlog.Batch{Store: []raftlog.StoreRecord{clusterVersionRecord(n)}},
		durable: func() { s.opts.Gate.Raise(n) },
	})
}
