package feedread

import (
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// Records calls emit with each version of the span's key records, on one goroutine at a time and in no particular order.
// If r.From is 0, these are the records as of r.To. keyrecord.Decode reads the key and the value of a change.
func Records(ctx context.Context, db *client.DB, r Request, emit func(*locuspb.Change) error) error {
	err := r.readRecords(ctx, db, emit)
	if errors.Is(err, client.ErrPermission) {
		return &NoRecordsError{"only an administrator of the cluster can back up tasks, messages and the progress of jobs" + OrOwnApps}
	}
	if errors.As(err, new(*client.InvalidArgumentError)) {
		if status, failed := db.Status(ctx); failed == nil && status.Upgrade.Version < uint32(version.Restores) {
			return &NoRecordsError{fmt.Sprintf("backing up tasks and messages needs cluster version %d: see locus upgrade", version.Restores)}
		}
	}
	return err
}

// OrOwnApps ends a sentence which says that only an administrator of the cluster can back up key records.
const OrOwnApps = ", or that of an app in a backup of only the app (-k APP)"

// NoRecordsError says that the user or the cluster's version allows no reading of key records.
type NoRecordsError struct{ Reason string }

func (e *NoRecordsError) Error() string { return e.Reason }

func (r Request) readRecords(ctx context.Context, db *client.DB, emit func(*locuspb.Change) error) error {
	return r.eachRange(ctx, db, emit, func(ctx context.Context, span keys.Span, emit emitter) error {
		// After a split, a page covers only the first part of its request. The rest keeps the request's cursor.
		for open := []*locuspb.ChangesRequest{r.records(span, nil)}; len(open) > 0; {
			ask := open[len(open)-1]
			open = open[:len(open)-1]
			page, err := r.page(ctx, db, ask)
			if err == nil {
				err = emit(page.Changes)
			}
			if err != nil {
				return err
			}
			if asked, got := api.SpanFromProto(ask.Span), api.SpanFromProto(page.Span); !got.Equal(asked) {
				open = append(open, r.records(keys.Span{Start: got.End, End: asked.End}, ask.Cursor))
			}
			if page.Next != nil {
				open = append(open, r.records(api.SpanFromProto(page.Span), page.Next))
			}
		}
		return nil
	})
}

func (r Request) records(span keys.Span, cursor *locuspb.RecordCursor) *locuspb.ChangesRequest {
	return &locuspb.ChangesRequest{
		Kind: locuspb.ChangesRequest_RECORDS, Span: api.SpanToProto(span), From: uint64(r.From), UpTo: uint64(r.To), Cursor: cursor,
	}
}
