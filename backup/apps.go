package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// appModules returns the modules that a restore of an app may need, as functions with the names APP:HASH. The restore
// chooses among them by the deploy record that it has restored. Registered is set only for the modules that have an
// active function.
func appModules(
	ctx context.Context, db *client.DB, app string, all []client.FunctionInfo, at ...client.ReadOption,
) (modules []function, _ error) {
	record, err := appclient.Read(ctx, db, app, at...)
	if err != nil {
		return nil, err
	}
	if err := appclient.CheckGrants(ctx, db, app); err != nil {
		return nil, err
	}

	for _, f := range all {
		needed := f.Active || f.Previous || f.Hash == record.Hash
		if !strings.HasPrefix(f.Name, appfmt.Name(app, "")) || !needed {
			continue
		}
		i := slices.IndexFunc(modules, func(m function) bool { return m.Hash == f.Hash })
		if i < 0 {
			i = len(modules)
			modules = append(modules, function{Name: appfmt.Name(app, f.Hash), Hash: f.Hash})
		}
		if f.Active {
			modules[i].Registered = client.Timestamp(hlc.FromTime(f.Registered))
		}
	}
	return modules, nil
}

// prepareApp registers the code of a keyspace that has been filled, if the keyspace is an app. If the app is restored
// under another name, it also pauses the app's queues.
//
// Restored tasks run as soon as the keyspace has its final name, so the code is activated here. The exception is an app
// that replaces a live one: its calls and tasks wait until activateApps has activated the code.
func (s *restorer) prepareApp(ctx context.Context, t *target) error {
	if t.Elements != 1 {
		return nil
	}
	record, err := appclient.Read(ctx, s.db, t.filling)
	if errors.Is(err, appclient.ErrNoApp) {
		return nil
	}
	t.app = true
	if err != nil {
		return err
	}
	if s.version < uint32(version.Apps) {
		return fmt.Errorf("an app needs cluster version %d: see locus upgrade", version.Apps)
	}

	// Register the app's older modules first, because tasks may need functions that the deployed module lacks. An error
	// does not end the loop: err keeps the first one, and is returned below.
	activate := t.replaces == 0
	byAge := func(a, b function) int { return cmp.Compare(a.Registered, b.Registered) }
	for _, f := range slices.SortedFunc(slices.Values(s.manifest.Functions), byAge) {
		switch {
		case !strings.HasPrefix(f.Name, appfmt.Name(t.Name, "")):
			// The module is not this app's. Only the prefix tells, because an app's modules have the names APP:HASH,
			// or APP:FUNCTION if they were saved by a release without apps.
		case f.Hash == record.Hash:
			t.code = &f
		case f.Registered != 0 && f.Registered <= s.at:
			err = cmp.Or(err, s.registerApp(ctx, t, f, activate))
		}
	}

	// Register the deployed module last, and record whether calls and tasks have to wait for its activation.
	if t.code == nil {
		s.done.Omitted = append(s.done.Omitted, Omission{
			Kind:     "function",
			Keyspace: t.Name,
			Reason:   "the backup lacks the code that the app had at that time: run locus deploy --app " + t.name,
		})
	} else if err == nil {
		err = s.registerApp(ctx, t, *t.code, activate)
	}
	waits := t.code != nil && !activate
	if err == nil && waits != record.Restoring {
		err = appclient.SetRestoring(ctx, s.db, t.filling, waits)
	}
	if err != nil || !t.isAppCopy() {
		return err
	}

	// Pause as many queues of the copy as possible, even after an error, and return the first error.
	t.result.Paused = true
	queues, _, err := inventory.Queues(ctx, s.db, inventory.Filter{Keyspace: t.filling, Limit: inventory.MaxListed})
	for _, q := range queues {
		err = cmp.Or(err, queueclient.SetPaused(ctx, s.db, t.filling, q.Name, true))
	}
	return err
}

// registerApp registers a module of the backup under the app's new name, and adds its functions to the result.
func (s *restorer) registerApp(ctx context.Context, t *target, f function, activate bool) error {
	module, err := s.repo.module(ctx, s.place, f)
	if err != nil {
		return err
	}

	var opts []client.RegisterOption
	if !activate {
		opts = append(opts, client.Inactive())
	}
	registered, err := s.db.RegisterApp(ctx, t.name, module, opts...)
	// The result lists whatever was registered, even if there is an error.
	for _, info := range registered {
		s.done.Functions = append(s.done.Functions, info.Name)
	}
	s.done.Functions = slices.Compact(slices.Sorted(slices.Values(s.done.Functions)))
	return err
}

// activateApps activates the code of the apps that have replaced others.
func (s *restorer) activateApps(ctx context.Context) (failed error) {
	for _, t := range s.targets {
		if t.code == nil || t.replaces == 0 || !slices.Contains(s.done.Keyspaces, t.result) {
			continue
		}
		err := s.registerApp(ctx, t, *t.code, true)
		if err == nil {
			err = s.removeReplacedCode(ctx, t)
		}
		if err == nil {
			err = appclient.SetRestoring(ctx, s.db, t.name, false)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf(
				"app %s has its restored data, but not that code; restore or deploy it again: %w", t.name, err))
		}
	}
	return failed
}

// removeReplacedCode removes the functions that only the replaced app had, which would run on the restored rows.
func (s *restorer) removeReplacedCode(ctx context.Context, t *target) error {
	all, err := s.db.Functions(ctx)
	if err != nil {
		return err
	}
	for _, f := range all {
		replaced := strings.HasPrefix(f.Name, appfmt.Name(t.name, "")) && !slices.Contains(s.done.Functions, f.Name)
		if replaced && f.Active {
			if _, err := s.db.RemoveFunction(ctx, f.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// isAppCopy reports whether an app is restored under another name. t may be nil.
func (t *target) isAppCopy() bool { return t != nil && t.app && t.name != t.Name }

// inCopy returns the name that a function has in the copy of an app. It returns "" for a function that belongs neither
// to the app nor to queues, because such a function might act on the original app.
func (t *target) inCopy(function string) string {
	if app, member, _ := appfmt.Split(function); app == t.Name {
		return appfmt.Name(t.name, member)
	} else if function == queuefmt.Function {
		return function
	}
	return ""
}
