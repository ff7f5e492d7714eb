package functions

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

// Deployed is the part of an appclient.Record that nodes read.
type Deployed struct {
	Hash      string
	Restoring bool
}

// Deployed returns the record of the app in a keyspace, or the zero value if it has none.
func (f *Manager) Deployed(ctx context.Context, id ids.KeyspaceID) (record Deployed, _ error) {
	layout, exists := f.Map.Layout(id)
	if !exists {
		return record, nil
	}
	found, err := f.Scan(ctx, keys.KeySpan(layout.Encode([]byte(appfmt.Deploys))))
	if err != nil {
		return record, &api.UnavailableError{Reason: "the record of the app cannot be read: " + err.Error()}
	}
	if len(found) > 0 {
		_ = json.Unmarshal(found[0].Value, &record) // a keyspace that is no app may have any value there
	}
	return record, nil
}

// CheckRestored returns a retryable error if the rows of a function's app have been restored, but the function is still
// that of the replaced app. A restore cannot change both in one step, so it marks the app's record until it has
// activated the code. If wait is false, CheckRestored does no I/O, and reports that the call is not ready whenever it
// would have to read the record.
func (f *Manager) CheckRestored(ctx context.Context, fn Function, wait bool) (ready bool, _ error) {
	app, _, inApp := appfmt.Split(fn.Runnable.Name())
	if !inApp {
		return true, nil
	}
	k, _ := f.Map.Keyspace(app)
	id := ids.KeyspaceID(k.GetId())
	if k.GetNamedAt() == 0 { // the keyspace has not replaced another one
		return true, nil
	}
	if known, _ := f.unmarked.Load(app); known == id {
		return true, nil
	}
	if !wait {
		return false, nil
	}

	record, err := f.Deployed(ctx, id)
	if err != nil {
		return false, err
	}
	switch {
	case !record.Restoring:
		f.unmarked.Store(app, id) // this stays true, because a restore marks a keyspace only before it names it
	case record.Hash != fn.Hash:
		const reason = "the app %s is being restored; if that was interrupted, restore or deploy it again"
		return false, &api.UnavailableError{Reason: fmt.Sprintf(reason, app)}
	}
	return true, nil
}
