package httpdoor

import (
	"net/http"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/tables"
)

// view runs the steps of a request, which may only read, on one snapshot. Later requests can name that snapshot by the
// timestamp in the response.
func (d *Door) view(db *client.DB, w http.ResponseWriter, r *http.Request, o *object) error {
	ctx := r.Context()
	steps, keyspaces := viewStepsOf(db, o)
	at := timeOf(ctx, db, o, "at")
	final, _ := o.flag("final")
	if err := o.end(); err != nil {
		return err
	}

	read := d.readsOf(r)
	defer read.release()
	results := make([]result, len(steps))
	run := func(tx *client.ReadTx) error {
		for done := 0; done < len(steps); {
			n, err := takeReads(tx, fulltx.ReadOnly(tx.Portable()), read, steps[done:], results[done:])
			if err != nil {
				return err
			}
			done += n
		}
		return nil
	}

	var err error
	switch {
	case at != 0:
		var snapshot *client.Snapshot
		if snapshot, err = db.Snapshot(ctx, client.AtTimestamp(at)); err == nil {
			err = snapshot.View(ctx, run)
		}
	case final: // no later request will use the timestamp, so it need only be fresh for these keyspaces
		at, err = rawclient.Of(db).View(ctx, rawclient.ViewOptions{Keyspaces: keyspaces}, run)
	default:
		at, err = db.View(ctx, run)
	}
	if err == nil {
		writeResults(w, r, map[string]string{"timestamp": at.String()}, results, 0)
	}
	return err
}

// viewStepsOf parses the steps of a view, and also returns the keyspaces that they may read.
func viewStepsOf(db *client.DB, body *object) (steps []step, keyspaces []string) {
	keyspaceOf := keyspacesOf(db, body)
	steps = objectsOf(body, "reads", maxSteps, func(o *object) step {
		s := stepOf(o, keyspaceOf)
		if s.writes || s.op == "lock.require" || s.expect != "" {
			o.fail("a view only reads keys and tables; use /v1/txn for writes, locks and expect")
		} else if s.typed == nil {
			keyspaces = append(keyspaces, s.keyspace)
		} else if t, err := tables.Open(s.typed.Table); err == nil { // otherwise the step fails
			keyspaces = append(keyspaces, t.Keyspaces()...)
		}
		return s
	})

	slices.Sort(keyspaces)
	return steps, slices.Compact(keyspaces)
}
