package feedread

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
)

// Existing calls emit with the records as of r.To, in key order and on the caller's goroutine.
func Existing(ctx context.Context, db *client.DB, r Request, emit func(*locuspb.Change) error) error {
	return Expiring(ctx, db, r, 0, emit)
}

// Expiring calls emit with the records as of r.To that expire up to a timestamp, in key order and on the caller's goroutine.
// They include those that have expired and were not removed yet. REQUIRES: the cluster has version.Restores.
func Expiring(ctx context.Context, db *client.DB, r Request, by hlc.Timestamp, emit func(*locuspb.Change) error) error {
	for rest := r.Span; !rest.Empty(); {
		page, err := r.page(ctx, db, &locuspb.ChangesRequest{
			Kind: locuspb.ChangesRequest_EXISTING, Span: api.SpanToProto(rest), From: uint64(r.To), ExpiringBy: uint64(by),
			Expiries: r.Expiries,
		})
		if err != nil {
			return err
		}
		for _, c := range page.Changes {
			if err := emit(c); err != nil {
				return err
			}
		}
		rest.Start = page.Span.End
	}
	return nil
}
