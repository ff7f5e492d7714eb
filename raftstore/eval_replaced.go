package raftstore

import (
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore/internal/session"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Rule A8: A write can report what it replaced.
// A client that imports many records wants to know which of them replace existing ones. On request, a write returns the
// timestamp of the record that it replaced. This is the record that a condition would have seen in the engine or the
// overlay, so deleted and expired records do not count. The timestamp is saved with the write's result, and a retry
// receives the same response.
//
// A client that expects its keys to be new sets presumed_new. The leaseholder then skips the lookup unless another
// client may have written to the range: that is, unless another client has a session there, or had one that was dropped
// under this leaseholder. If the response includes a lookup, the client knows that it is not alone and stops setting
// the flag.
//
// Without it: a retry finds its own write, and an import of new records reports that it replaced them. Or two
// concurrent imports into a new keyspace silently overwrite each other.
//
// Also enforced in eval_batch.go (write) and client/bulkevents.go.
//
// Tests: TestA8…; TestBulkWriterHearsOfOthersInAnEmptyKeyspace in client; the simulation (replaced.go).

// replaced returns the timestamp of the newest living record under the keys of mutations before they are applied; 0 if
// there is none.
func (b *batch) replaced(mutations []*locuspb.Mutation) (hlc.Timestamp, error) {
	var newest hlc.Timestamp
	for _, m := range mutations {
		ts, err := b.reader.writtenAt(m.Key)
		if err != nil {
			return 0, b.fail(err)
		}
		newest = max(newest, ts)
	}
	return newest, nil
}

// shared reports whether a client other than that of the given session may have written to the range. While an import
// of new records is the only writer, this spares it the lookups, each of which costs half as much as a write. Every
// writer leaves a session. If a session is dropped, its client is remembered for as long as this replica remains the
// leaseholder.
func (b *batch) shared(by *locuspb.Session) bool {
	if by == nil {
		return true
	}
	own := session.ID(by.Id)
	// The sessions of this batch are not in the table yet.
	return b.q.sessions.Shared(own) || slices.ContainsFunc(b.order, func(id session.ID) bool { return id.Client() != own.Client() })
}

// refusalOf returns the error of a refused command as a session keeps it for retries. The error of a failed condition
// contains the record that was found, which may be too large to keep. For a write that asks what it replaces, only the
// fact that the record exists and its timestamp are kept then.
func refusalOf(req *locuspb.Request, refused *locuspb.Error) []byte {
	kept := storefmt.MustMarshal(refused)
	if len(kept) > maxKeptResult && api.Code(refused.Code) == api.CodeConditionFailed && req.GetWrite().GetTellReplaced() {
		kept = storefmt.MustMarshal(&locuspb.Error{Code: refused.Code, Exists: refused.Exists, Timestamp: refused.Timestamp})
	}
	return kept
}
