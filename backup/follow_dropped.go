package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// pollDropped returns the selected keyspaces that were dropped after the last segment, and whose history the cluster
// has kept.
func (f *follower) pollDropped(ctx context.Context) (dropped []loggedKeyspace, err error) {
	after := f.last.name.end.at
	err = rawclient.Of(f.db).EachDropped(ctx, func(info client.KeyspaceInfo, namedAt, droppedAt uint64) {
		found := newKeyspace(f.db, info)
		// Prefer the definition that the backup already has, because a table loses its protection just before its drop.
		k, known := f.definitions.keyspace(found.ID)
		if !known {
			k = loggedKeyspace{keyspace: found, Since: max(after, client.Timestamp(namedAt))}
		}
		k.Until = client.Timestamp(droppedAt)
		if k.Until > max(after, k.Since) && f.mayHave([]string{k.Name}) {
			dropped = append(dropped, k)
		}
	})
	return dropped, err
}

// readDropped calls read for each keyspace in d.Dropped, and removes from that list those that it could not read. A
// dropped keyspace that the cluster does not serve causes only a note. It must not stop the backup of the others,
// because a drop is also the way to get rid of ranges that are lost.
func (f *follower) readDropped(
	ctx context.Context, d *definitions, read func(context.Context, *loggedKeyspace) error,
) error {
	for _, k := range f.definitions.unsaved(d) {
		f.notes.tell(fmt.Sprintf(
			"the last changes of the dropped keyspace %q can't be saved: the cluster has not kept them", k.Name))
	}

	all := d.Dropped
	saved := make([]bool, len(d.Dropped))
	err := parallel.Limited(ctx, len(all), smallAtOnce, func(ctx context.Context, i int) error {
		err := read(ctx, &all[i])
		notServed := feedread.Passing(err) ||
			errors.As(err, new(*client.KeyspaceNotFoundError)) ||
			errors.As(err, new(*client.TimestampUnavailableError))
		if notServed {
			f.notes.tell(fmt.Sprintf(
				"the last changes of the dropped keyspace %q can't be saved: %s", all[i].Name, plain(err)))
			return ctx.Err()
		}
		saved[i] = err == nil
		return err
	})

	// Even after an error, d.Dropped keeps only the keyspaces that were saved.
	d.Dropped = nil
	for i, k := range all {
		if saved[i] {
			d.Dropped = append(d.Dropped, k)
		}
	}
	return err
}
