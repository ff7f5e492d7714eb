package appclient

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/txn"
)

// Outages lists the parts of an app that do not work until an unfinished deploy or restore ends.
func (a *App) Outages() (outages []string) {
	if a.Restoring {
		outages = append(outages, "calls wait for the restored code")
	}
	for name, t := range a.Tables {
		if t.Moving {
			outages = append(outages, "table "+name+" is read-only")
		}
	}

	code, err := appdef.Parse(a.Definition)
	if err != nil { // the definition comes from a later release
		return outages
	}
	for _, f := range code.Functions {
		active := slices.ContainsFunc(a.Functions, func(v client.FunctionInfo) bool {
			return member(v.Name) == f.Name && v.Active
		})
		// A deploy pauses jobs, and cancels a schedule before it creates the replacement. A job that a user has paused
		// is not an outage.
		untouched := slices.ContainsFunc(a.Jobs, func(j client.JobStatus) bool {
			held := j.State != client.JobRunning && slices.Contains(a.Held, f.Name)
			return member(j.Work) == f.Name && !held
		})
		if kindOf(f) != "" && active && !untouched {
			outages = append(outages, string(kindOf(f))+" "+f.Name+" does not run")
		}
	}
	return outages
}

// SetRestoring sets Record.Restoring in the keyspace of an app. A restore calls it, without the lease.
func SetRestoring(ctx context.Context, db *client.DB, keyspace string, restoring bool) error {
	d := &deploy{name: keyspace}
	return tableclient.Runner(db).Transact(ctx, func(tx txn.Tx) error {
		value, _, err := tx.Get(keyspace, []byte(appfmt.Deploys))
		if err == nil {
			err = json.Unmarshal(value, &d.Record)
		}
		if err != nil {
			return err
		}
		d.Restoring = restoring
		return d.store(tx)
	})
}
