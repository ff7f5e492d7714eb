package appclient

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/tables"
)

// maxHistory bounds Record.History, and so how far back a deploy is recognized as a rollback.
const maxHistory = 100

// fingerprint identifies a definition, whatever the code of its functions and the spelling of its JSON.
func fingerprint(definition string) string {
	code, _ := appdef.Parse(definition) // a definition from a later release matches none that can be deployed
	text, _ := json.Marshal(code)
	return fmt.Sprintf("%.6x", sha256.Sum256(text))
}

// planHistory decides whether the deploy is a rollback, and makes its definition the last of the history.
func (d *deploy) planHistory() {
	own := fingerprint(d.module.Definition)

	// Earlier releases have kept no history, but the versions of a function show which module came first.
	if d.History == nil && d.Definition != "" {
		if slices.ContainsFunc(d.code.Functions, d.superseded) {
			d.History = []string{own}
		}
		d.History = slices.Compact(append(d.History, fingerprint(d.Definition)))
	}

	if i := slices.Index(d.History, own); i < 0 || i < len(d.History)-1 {
		d.RollingBack = i >= 0
	}
	d.Rollback = d.RollingBack
	others := without(d.History, own)
	d.History = append(others[max(0, len(others)+1-maxHistory):], own)
}

// superseded reports whether this module's version of a function is older than the active one.
func (d *deploy) superseded(f appdef.Function) bool {
	own := d.versionOf(f)
	return slices.ContainsFunc(d.Functions, func(v client.FunctionInfo) bool {
		return v.Name == own.Name && v.Active && v.Version > own.Version
	})
}

// withdraws reports whether the deploy removes the functions and indexes that the code does not declare.
func (d *deploy) withdraws() bool { return d.Rollback || d.Withdraw }

// planUndeclaredFunctions plans what becomes of the functions that the code does not declare. Unlike pruning, a
// withdrawal loses nothing, because the later calls of a function that does not exist wait for it.
func (d *deploy) planUndeclaredFunctions() {
	dropped := slices.DeleteFunc(d.functionNames(), func(name string) bool { return !d.dropsFunction(name) })
	for _, name := range dropped {
		remove := func(ctx context.Context) error { return d.removeFunction(ctx, name) }
		isMigration := findMigration(d.migrations, member(name)).State != "" // nobody else calls it
		if d.withdraws() || isMigration {
			d.add(enforcing, "withdraw function "+member(name), remove)
		} else {
			d.unused("function "+member(name), remove)
		}
	}

	if len(dropped) > 0 && d.withdraws() {
		d.add(verifying, "count the waiting calls", d.warnOfWaitingCalls)
	}
}

func (d *deploy) warnOfWaitingCalls(ctx context.Context) error {
	waiting := make(map[string]int)
	for t, err := range d.db.Keyspace(d.name).Tasks(ctx, false) {
		if err != nil {
			return err
		}
		if t.State != client.TaskDone && d.dropsFunction(t.Function) {
			waiting[t.Function]++
		}
	}

	for _, name := range slices.Sorted(maps.Keys(waiting)) {
		d.Warnings = append(d.Warnings, fmt.Sprintf(
			`the later calls of %s (%d) wait until it is deployed again, or until "locus task cancel --function %s"`,
			member(name), waiting[name], name))
	}
	return nil
}

// planUndeclaredIndex plans what becomes of an index that the code does not declare. Such an index can refuse the
// code's writes. A unique one always does that in the end if its field is gone from a schema.
func (d *deploy) planUndeclaredIndex(t *tables.Table, x tables.Index, hasSchema bool) {
	what := "index " + x.Name + " of " + member(t.Name())
	drop := func(ctx context.Context) error { return t.DropIndex(ctx, d.run, x.Name) }

	if d.withdraws() || x.Unique && hasSchema {
		d.add(releasing, "stop "+what, func(ctx context.Context) error { return t.StopIndex(ctx, d.run, x.Name) })
		d.add(verifying, "remove "+what, drop)
		return
	}

	d.unused(what, drop)
	if x.Unique && !d.Prune {
		d.Warnings = append(d.Warnings, fmt.Sprintf(
			`the unique %s is not in the code, but refuses duplicates, also of a missing field, `+
				`until "locus table drop-index %s %s"`,
			what, t.Name(), x.Name))
	}
}

// stoppedAt returns the error of a deploy that has failed at a step, with the state in which that leaves the app.
func (d *deploy) stoppedAt(phase int, step string, err error) error {
	state := "The code from before this deploy is still active"
	switch {
	case phase > activating || d.Hash == d.hash && !slices.ContainsFunc(d.code.Functions, d.inactive):
		state = fmt.Sprintf("The new code is active (module %.12s)", d.hash)
	case phase == activating:
		state = "The new or the previous code is active"
	case !slices.ContainsFunc(d.Functions, func(f client.FunctionInfo) bool { return f.Active }):
		state = "No code is active yet"
	}

	advice := "Remove the cause and deploy again, which continues there, or deploy the previous code"
	if len(d.paused) > 0 {
		state += ", and migration " + strings.Join(d.paused, ", ") + " is paused until a deploy of its code"
	}
	if phase == checking {
		advice = "Remove the cause, and deploy again"
	}
	return fmt.Errorf("the deploy has stopped at %q: %w\n%s. %s", step, err, state, advice)
}
