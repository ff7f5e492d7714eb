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

// appModules returns the modules that a restore of a keyspace may need, as functions with the names APP:HASH. The restored
// record of the deploy chooses among them. Only those with an active function have the time of their registration.
func appModules(ctx context.Context, db *client.DB, app string, all []client.FunctionInfo, at ...client.ReadOption) (modules []function, _ error) {
	record, err := appclient.Read(ctx, db, app, at...)
	if err == nil {
		err = appclient.CheckGrants(ctx, db, app)
	}
	for _, f := range all {
		if err != nil || !strings.HasPrefix(f.Name, appfmt.Name(app, "")) || !f.Active && !f.Previous && f.Hash != record.Hash {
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
	return modules, err
}

// prepareApp registers the code of a filled keyspace, if that is an app, and pauses the queues of a copy. Restored tasks run
// from the rename on, so the code is activated now, unless a live app has the name. Calls and tasks then wait for
// activateApps.
func (s *restorer) prepareApp(ctx context.Context, t *target) error {
	if t.Elements != 1 {
		return nil
	}
	record, err := appclient.Read(ctx, s.db, t.filling)
	if errors.Is(err, appclient.ErrNoApp) {
		return nil
	} else {
		t.app = true
		if err != nil {
			return err
		} else if s.version < uint32(version.Apps) {
			return fmt.Errorf("an app needs cluster version %d: see locus upgrade", version.Apps)
		}
	}
	byAge := func(a, b function) int { return cmp.Compare(a.Registered, b.Registered) }
	for _, f := range slices.SortedFunc(slices.Values(s.manifest.Functions), byAge) {
		switch {
		case !strings.HasPrefix(f.Name, appfmt.Name(t.Name, "")):
			// An app's modules have the names APP:HASH. A release that knows no apps saves them as APP:FUNCTION.
		case f.Hash == record.Hash:
			t.code = &f
		case f.Registered != 0 && f.Registered <= s.at: // it has functions that the code has lost, but tasks may need
			err = cmp.Or(err, s.registerApp(ctx, t, f, t.replaces == 0))
		}
	}
	if t.code == nil {
		s.done.Omitted = append(s.done.Omitted, Omission{Kind: "function", Keyspace: t.Name,
			Reason: "the backup lacks the code that the app had at that time: run locus deploy --app " + t.name})
	} else if err == nil {
		err = s.registerApp(ctx, t, *t.code, t.replaces == 0)
	}
	if waits := t.code != nil && t.replaces != 0; err == nil && waits != record.Restoring {
		err = appclient.SetRestoring(ctx, s.db, t.filling, waits)
	}
	if err != nil || !t.isAppCopy() {
		return err
	}
	t.result.Paused = true
	queues, _, err := inventory.Queues(ctx, s.db, inventory.Filter{Keyspace: t.filling, Limit: inventory.MaxListed})
	for _, q := range queues {
		err = cmp.Or(err, queueclient.SetPaused(ctx, s.db, t.filling, q.Name, true))
	}
	return err
}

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
			failed = errors.Join(failed, fmt.Errorf("app %s has its restored data, but not that code; restore or deploy it again: %w", t.name, err))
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

// inCopy returns the name that a function has in the copy of an app, or "" if it might act on the original.
func (t *target) inCopy(function string) string {
	if app, member, _ := appfmt.Split(function); app == t.Name {
		return appfmt.Name(t.name, member)
	} else if function == queuefmt.Function {
		return function
	}
	return ""
}
