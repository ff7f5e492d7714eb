package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/namepattern"
)

// ErrWidensAccess says that a restore was refused, because somebody could reach data that was closed to them.
var ErrWidensAccess = errors.New("the restore would open data that was closed")

// checkAccess refuses a restore that the cluster's present users could take advantage of.
//
// Rule O23: A restore gives nobody access to more data, and undoes no revocation.
// The cluster must enforce permissions if the backup's cluster did. Each grant that reaches a restored keyspace must have
// a counterpart for the original keyspace: in the backup or, in the backup's own cluster, among the present grants.
// Only users that the cluster has never had are created, without tokens, and without grants that reach its other data.
//
// Without it: "salaries" is restored as "test-salaries", where all developers may read "test-*". Or last week's backup
// brings back a user who was removed yesterday.
//
// Tests: TestO23….
func (s *restorer) checkAccess(ctx context.Context) error {
	if s.o.WidenAccess {
		return nil
	}
	policy, err := s.db.Auth().Policy(ctx)
	if err != nil {
		return err
	}
	users, enforced := s.users, s.manifest.Enforced
	switch {
	case s.ownCluster:
		users, enforced = policy.Users, &policy.Enabled
	case enforced == nil && s.manifest.Users != nil: // permissions can't be enforced without an administrator
		enforced = new(slices.ContainsFunc(users, isAdmin))
	}
	if enforced != nil && !*enforced {
		return nil
	}

	const accept = "or accept that with --widen-access (RestoreOptions.WidenAccess)"
	if !policy.Enabled {
		// A backup of an earlier release may not say whether it was closed. An insecure cluster is open by request.
		me, err := s.db.Auth().WhoAmI(ctx)
		if err != nil || enforced == nil && me.Credential == "" {
			return err
		}
		return fmt.Errorf(`%w: this cluster does not enforce permissions; use TLS and "locus auth enable", %s`,
			ErrWidensAccess, accept)
	}
	for _, u := range policy.Users {
		former, _ := userNamed(users, u.Name)
		for _, t := range s.targets {
			if g, found := t.widenedBy(u, former.Grants); found && !isAdmin(u) {
				return fmt.Errorf("%w: user %q has %s, which the user lacks for the original of keyspace %q; "+
					"revoke it, restore under another name, %s", ErrWidensAccess, u.Name, g, t.name, accept)
			}
		}
	}
	return nil
}

// CheckAccess returns ErrWidensAccess if copying the moment's keyspaces to another cluster, under their own names, would
// open data that was closed. It needs an administrator of that cluster.
func (m *Moment) CheckAccess(ctx context.Context, db *client.DB) error {
	s := &restorer{Moment: m, db: db}
	for _, k := range m.manifest.Keyspaces {
		s.targets = append(s.targets, &target{keyspace: k, name: k.Name})
	}
	if err := s.readUsers(ctx); err != nil {
		return err
	}
	return s.checkAccess(ctx)
}

// widenedBy returns a grant that allows a user more in the restored keyspace than former did in the original one.
func (t *target) widenedBy(u client.User, former []client.Grant) (client.Grant, bool) {
	for _, g := range u.Grants {
		if g.Permission == client.PermissionMonitor || !namepattern.Match(g.Keyspace, t.name) {
			continue
		}
		had := slices.ContainsFunc(former, func(old client.Grant) bool {
			reached := namepattern.Match(old.Keyspace, t.Name)
			everything := old.Permission == client.PermissionAdmin && len(old.Prefix) == 0
			old.Keyspace = g.Keyspace
			return reached && (everything || old.Equal(g))
		})
		if !had {
			return g, true
		}
	}
	return client.Grant{}, false
}

// origins maps the name of each keyspace that has data, or is about to, to its name in the backup. That is empty for
// a keyspace of the cluster that the restore leaves as it is.
type origins map[string]string

// readOrigins returns the origins as they will be after the restore.
func (s *restorer) readOrigins(ctx context.Context) (origins, error) {
	all, err := s.db.Keyspaces(ctx)
	if err != nil {
		return nil, err
	}
	found := make(origins)
	for _, k := range all {
		unused, err := s.isEmptyDefault(ctx, k.Name)
		if err != nil {
			return nil, err
		}
		if !unused {
			found[k.Name] = ""
		}
	}
	for _, t := range s.targets {
		delete(found, t.complete)
		found[t.name] = t.Name
	}
	return found, nil
}

// beyond returns a keyspace that a grant of the backup would reach, although it did not reach that data before.
func (o origins) beyond(g client.Grant) (keyspace string) {
	for name, origin := range o {
		before := origin != "" && namepattern.Match(g.Keyspace, origin)
		if namepattern.Match(g.Keyspace, name) && !before {
			return name
		}
	}
	return ""
}
