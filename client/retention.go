package client

import (
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// SetRetention sets the retention window of the cluster, for which overwritten and deleted records stay readable: from 10
// minutes, the default, to 24 hours. Status.Retention reports it. It needs an administrator, and cluster version 15.
//
// A wider window fills up as time passes. A narrower one discards the older history at once. History beyond ten minutes is
// best effort: moves and merges of ranges shorten it, and so does a disk that is nearly full. Reads then fail with a
// *TimestampUnavailableError that has the oldest timestamp left.
func (db *DB) SetRetention(ctx context.Context, window time.Duration) error {
	_, err := callNew(ctx, db, "changing the retention window", rpc(service.SetRetention, &locuspb.SetRetentionRequest{Ms: window.Milliseconds()}))
	return public(err, nil)
}
