package pending

import (
	"bytes"
	"context"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// batchBytes is the size from which a Writer sends its records.
const batchBytes = 256 << 10

// Writer puts key records into their ranges, in batches. A record that exists is left as it is. A Writer is not
// safe for concurrent use.
type Writer struct {
	db      *client.DB
	records []*keyrecord.Record
	bytes   int
}

// NewWriter returns a writer. The user of db must be an administrator, and its cluster must have version.Restores.
func NewWriter(db *client.DB) *Writer { return &Writer{db: db} }

// Put adds a record, which the caller must not change afterwards.
func (w *Writer) Put(ctx context.Context, rec *keyrecord.Record) error {
	if w.bytes >= batchBytes {
		if err := w.Flush(ctx); err != nil {
			return err
		}
	}
	w.records = append(w.records, rec)
	w.bytes += len(rec.EncodeKey()) + len(rec.EncodeValue()) + keys.WriteOverhead
	return nil
}

// Flush returns once all records are in their ranges.
func (w *Writer) Flush(ctx context.Context) error {
	left := w.records
	w.records, w.bytes = nil, 0
	slices.SortFunc(left, func(a, b *keyrecord.Record) int { return bytes.Compare(a.Key, b.Key) })
	for len(left) > 0 {
		req := &locuspb.TaskRequest{Action: locuspb.TaskRequest_RESTORE, Key: left[0].Key}
		for _, rec := range left {
			if keyspaceOf(rec.Key) != keyspaceOf(req.Key) {
				break
			}
			req.Records = append(req.Records, &locuspb.Change{Key: rec.EncodeKey(), Value: rec.EncodeValue()})
		}
		done := rawclient.Of(w.db).Do(ctx, clientcore.Op{Request: &locuspb.Request{Op: &locuspb.Request_Task{Task: req}}})
		if done.Err != nil {
			return done.Err
		}
		answer := done.Response.GetTask()
		left = left[min(int(answer.GetRestored()), len(left)):]
		if end := answer.GetNextKey(); len(left) > 0 && left[0].Crosses(end) {
			first, rest, err := left[0].Cut(end)
			if err != nil {
				return err
			}
			left = append([]*keyrecord.Record{first, rest}, left[1:]...)
		} else if answer.GetRestored() == 0 {
			return &client.InternalError{Reason: "a node has not restored any key record; it may run an earlier release"}
		}
	}
	return nil
}

func keyspaceOf(key []byte) ids.KeyspaceID {
	id, _ := keys.KeyspaceOf(key)
	return id
}
