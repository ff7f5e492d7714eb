package jobeval

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// DecodeTask returns the task in the body of a record.
func DecodeTask(rec *keyrecord.Record) (*locuspb.Task, error) {
	t := &locuspb.Task{}
	if err := proto.Unmarshal(rec.Body, t); err != nil {
		return nil, fmt.Errorf("raftstore: task %x: %w", rec.ID, err)
	}
	return t, nil
}

// Prevented reports whether the state of the cluster, and not the function, has caused the error of a call.
//
// Rule Q1: Only the function's own errors count as attempts.
// If the function is missing on a node, a disk is full or the range is overloaded, the task waits without using an
// attempt.
//
// Without it: during a rolling upgrade, the old nodes lack a new native function, and all its tasks are dead within
// minutes.
//
// Tests: TestQ1OnlyOwnErrorsAreAttempts.
func Prevented(err error) bool {
	if err == nil {
		return false
	}
	switch api.CodeOf(err) {
	case api.CodeFunctionNotFound, api.CodeKeyspaceNotFound, api.CodeDiskFull, api.CodeClockOffset:
		return true
	}
	return message.Retryable(err)
}

// maxErrorBytes bounds the error that a task keeps.
const maxErrorBytes = 4 << 10

// ShortError returns an error as a task keeps it.
func ShortError(err error) *locuspb.Error {
	e := api.ToProto(err)
	if proto.Size(e) > maxErrorBytes {
		e = api.ToProto(&api.InternalError{Reason: "the function failed; the reason was too long to keep"})
	}
	return e
}
