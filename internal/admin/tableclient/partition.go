package tableclient

import (
	"context"
	"errors"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/tables"
)

// Partition gives a colocated table its partitions, as tables.Table.Partition describes. It refuses to begin during a
// job on the table's keyspace, which would visit the moved records twice or never.
func Partition(ctx context.Context, db *client.DB, t *tables.Table) error {
	s, err := stored(ctx, db, t)
	var jobs []client.JobStatus
	if s.Colocated && !s.Moving { // the move has not begun; s is zero if the definition could not be read
		jobs, err = db.ListJobs(ctx, client.JobFilter{Unfinished: true, Brief: true})
	}
	if err != nil {
		return err
	}
	for _, j := range jobs {
		if j.Kind == client.JobOnKeys && j.Keyspace == t.Keyspaces()[0] {
			return t.Errorf(tables.ErrInvalid,
				"it cannot get partitions during the job %s; wait for that, or cancel it", j.ID)
		}
	}

	t = t.WithMapping(nil)
	if err := t.MoveRecords(ctx, Runner(db)); err != nil {
		return Explain(t, err)
	}
	if s.TTL != "" {
		if err := awaitRemoval(ctx, db, t); err != nil {
			return err
		}
	}
	return Explain(t, t.Partition(ctx, Runner(db)))
}

// awaitRemoval waits until the expired records that a move has left behind are removed. Otherwise a trigger could get
// the expiry of a record after the insert of its successor, which has another stored key. The changes of a row must
// stay in order when its table gets partitions (rule Y9).
func awaitRemoval(ctx context.Context, db *client.DB, t *tables.Table) error {
	ks := db.Keyspace(t.Keyspaces()[0])
	info, err := ks.Info(ctx)
	if err != nil {
		return err
	}
	span := keys.PrefixSpan(keys.Layout{ID: ids.KeyspaceID(info.ID)}.Encode(t.ReservedPrefix()))

	for {
		now, err := ks.Fresh(ctx, ks.Prefix(t.ReservedPrefix()))
		if err != nil {
			return err
		}
		// A request for expiries makes the range remove its expired records without delay.
		request := feedread.Request{Span: span, To: hlc.Timestamp(now), Expiries: true, Patience: time.Minute}
		err = feedread.Expiring(ctx, db, request, hlc.Max, func(*locuspb.Change) error { return errUnremoved })
		if err != errUnremoved {
			return err
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

var errUnremoved = errors.New("an expired record is not removed yet")
