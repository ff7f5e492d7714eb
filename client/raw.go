package client

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// hiddenEntries is embedded in DB for rawclient.Of. Without its tag, YAML encoders would panic on a private embedded field.
type hiddenEntries = rawclient.Hidden[raw]

// raw has the entries to a DB that only Locus's own packages can use.
type raw struct{ db *DB }

// Do runs an operation with the client's timeout, or the deadline of ctx. Done.Err is one of the errors of this package.
func (r raw) Do(ctx context.Context, op clientcore.Op) clientcore.Done {
	op.Deadline, op.Token = budget(ctx, r.db.o.Timeout), tokenOf(ctx)
	done := r.db.driver.Do(ctx, op)
	done.Err = public(done.Err, nil)
	return done
}

// Audit reports to the audit log that some work starts, and returns the function that reports its outcome. The work goes
// ahead if no node takes a report, because earlier releases take none.
func (r raw) Audit(ctx context.Context, action, object string, keyspaces ...string) (finish func(*error)) {
	report := func(ctx context.Context, outcome string) {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout*3/2) // enough to pass over one silent node
		defer cancel()
		req := &locuspb.AuditRequest{Action: action, Object: api.Text(object), Keyspaces: keyspaces, Outcome: outcome}
		_, _ = callNew(ctx, r.db, "audit reports", rpc(service.Audit, req))
	}
	report(ctx, "started")
	return func(err *error) {
		outcome := "succeeded"
		if *err != nil {
			outcome = "failed"
		}
		report(context.WithoutCancel(ctx), outcome)
	}
}

// SetLocal makes o the options of a client that runs in a node. It precedes Open, so it works with a zero DB.
func (raw) SetLocal(o *Options, l *rawclient.Local) { o.local = l }

// FormerIDs returns the ids that a keyspace had before restores.
func (raw) FormerIDs(k KeyspaceInfo) rawclient.FormerIDs { return k.former }

// Pending returns the request of a run, which collects its writes and messages.
func (raw) Pending(tx *Tx) *locuspb.TransactRequest { return &tx.request }

// EachDropped calls found with each dropped keyspace that is kept for continuous backups, and with the timestamps between
// which it had its name.
func (r raw) EachDropped(ctx context.Context, found func(k KeyspaceInfo, namedAt, droppedAt uint64)) error {
	list, err := r.db.askKeyspaces(ctx, &locuspb.ListKeyspacesRequest{Dropped: true})
	for _, k := range list.GetKeyspaces() {
		if k.Dropped { // earlier releases list the keyspaces that exist
			found(keyspaceInfo(k), k.NamedAt, k.DroppedAt)
		}
	}
	return public(err, nil)
}

// JobName returns the name by which key records refer to a job that DB.RestoreJob has returned.
func (raw) JobName(j *Job) string { return j.name }

// CompleteJob tells the cluster that the state of such a job was written up to a timestamp, so that it can continue.
func (raw) CompleteJob(ctx context.Context, j *Job, at uint64) error {
	return j.change(ctx, &locuspb.ChangeJobRequest{Complete: at})
}
