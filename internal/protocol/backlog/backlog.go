// Package backlog stores the changes that a restored job has yet to handle as key records (docs/internals/format.md, "Key
// records"). A restore writes these records, and the job's steps read and delete them (rule Y8).
package backlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// Records returns the records of a job's change. If the value and the previous value don't fit into one, a second has the
// previous value. The records of a job and a key sort by timestamp.
func Records(job []byte, c *locuspb.Change) []*keyrecord.Record {
	id := binary.BigEndian.AppendUint64(append(slices.Clip(job), 0), c.Timestamp)
	record := func(id []byte, body *locuspb.Change) *keyrecord.Record {
		encoded, _ := body.MarshalVT() // it fails for no Change
		return &keyrecord.Record{Kind: keyrecord.Backlog, Key: c.Key, ID: id, Revision: 1, Body: encoded}
	}
	body := &locuspb.Change{
		Value: c.Value, Deleted: c.Deleted, Timestamp: c.Timestamp, Expires: c.Expires, Depth: c.Depth,
		PreviousExpired: c.PreviousExpired,
	}
	if len(c.Value)+len(c.Previous) > keys.MaxValueLen {
		return []*keyrecord.Record{record(id, body), record(append(slices.Clip(id), 'p'), &locuspb.Change{Previous: c.Previous})}
	}
	body.Previous = c.Previous
	return []*keyrecord.Record{record(id, body)}
}

// Check returns an error for a record that Append can't read, or that has a change of another key.
func Check(r *keyrecord.Record) error {
	var c locuspb.Change
	if err := c.UnmarshalVT(r.Body); err != nil || c.Key == nil {
		return err
	}
	return errors.New("its change has a key")
}

// Owns reports whether a record of the kind Backlog belongs to a job.
func Owns(job []byte, r *keyrecord.Record) bool {
	return len(r.ID) > len(job) && r.ID[len(job)] == 0 && bytes.HasPrefix(r.ID, job)
}

// Begins reports whether a record of a job is the first of its change.
func Begins(job []byte, r *keyrecord.Record) bool { return len(r.ID) == len(job)+1+8 }

// Append adds the content of a job's next record to the changes of the records before it.
func Append(changes []*locuspb.Change, job []byte, r *keyrecord.Record) ([]*locuspb.Change, error) {
	if Begins(job, r) || len(changes) == 0 {
		changes = append(changes, &locuspb.Change{Key: r.Key})
	}
	return changes, changes[len(changes)-1].UnmarshalVT(r.Body) // it keeps the fields that the body lacks
}
