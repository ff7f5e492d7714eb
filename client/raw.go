package client

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

func init() {
	rawclient.FormerIDsOf = func(keyspace any) rawclient.FormerIDs { return keyspace.(KeyspaceInfo).former }
	rawclient.Do = func(ctx context.Context, through any, op clientcore.Op) clientcore.Done {
		db := through.(*DB)
		op.Deadline, op.Token = budget(ctx, db.o.Timeout), tokenOf(ctx)
		done := db.driver.Do(ctx, op)
		done.Err = public(done.Err, nil)
		return done
	}
	rawclient.EachDropped = func(ctx context.Context, db any, found func(any, uint64, uint64)) error {
		list, err := db.(*DB).askKeyspaces(ctx, &locuspb.ListKeyspacesRequest{Dropped: true})
		for _, k := range list.GetKeyspaces() {
			if k.Dropped { // earlier releases list the keyspaces that exist
				found(keyspaceInfo(k), k.NamedAt, k.DroppedAt)
			}
		}
		return public(err, nil)
	}
	rawclient.JobName = func(job any) string { return job.(*Job).name }
	rawclient.CompleteJob = func(ctx context.Context, job any, at uint64) error {
		return job.(*Job).change(ctx, &locuspb.ChangeJobRequest{Complete: at})
	}
}
