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
// a counterpart for the original keyspace: in the backup or, if the cluster still has that keyspace, among the present
// grants. The cluster's administrators need none, unless the backup's cluster had removed them or had not trusted them.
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
	enforced := s.manifest.Enforced
	switch {
	case s.ownCluster:
		enforced = &policy.Enabled
	case enforced == nil && s.manifest.Users != nil: // permissions can't be enforced without an administrator
		enforced = new(slices.ContainsFunc(s.users, isAdmin))
	}
	if enforced != nil && !*enforced {
		return nil
	}

	me, err := s.db.Auth().WhoAmI(ctx)
	if err != nil {
		return err
	}
	if !policy.Enabled {
		// A backup of an earlier release may not say whether it was closed. An insecure cluster is open by request.
		if enforced == nil && me.Credential == "" {
			return nil
		}
		return widens(`this cluster does not enforce permissions; use TLS and "locus auth enable"`)
	}

	reused, err := s.reusedNames(ctx)
	for _, u := range policy.Users {
		if err == nil && u.Name != me.User.Name {
			err = s.checkUser(u, reused)
		}
	}
	return err
}

func widens(format string, args ...any) error {
	return fmt.Errorf("%w: %s, or accept that with --widen-access (RestoreOptions.WidenAccess)",
		ErrWidensAccess, fmt.Sprintf(format, args...))
}

// checkUser refuses a user of the cluster who would gain access. reused is the result of reusedNames.
func (s *restorer) checkUser(u client.User, reused map[string]bool) error {
	saved, known := userNamed(s.users, u.Name)
	if isAdmin(u) {
		distrusted := known && !isAdmin(saved) || !known && slices.Contains(s.manifest.Removed, u.Name)
		if distrusted && !s.ownCluster {
			return widens("the administrator %q was removed from the backup's cluster, or is none there; revoke that grant", u.Name)
		}
		return nil
	}

	for _, t := range s.targets {
		former := saved.Grants
		if s.ownCluster && !reused[t.Name] {
			former = u.Grants
		}
		if g, found := t.widenedBy(u, former); found {
			return widens("user %q has %s, which the user lacks for the original of keyspace %q; "+
				"revoke it, restore under another name", u.Name, g, t.name)
		}
	}
	return nil
}

// reusedNames returns the names in the backup that belong to other keyspaces by now. The present grants on such a name
// may be meant for the new data alone.
func (s *restorer) reusedNames(ctx context.Context) (map[string]bool, error) {
	live, err := s.db.Keyspaces(ctx)
	reused := make(map[string]bool)
	for _, k := range live {
		if saved, ok := s.manifest.named(k.Name); ok && saved.ID != k.ID {
			reused[k.Name] = true
		}
	}
	return reused, err
}

// CheckAccess returns ErrWidensAccess if copying the moment's keyspaces to a cluster, under their own names, would open
// data that was closed. It needs an administrator, unless the cluster still has the very same keyspaces.
func (m *Moment) CheckAccess(ctx context.Context, db *client.DB) error {
	status, err := db.Status(ctx)
	if err != nil {
		return err
	}
	s := &restorer{Moment: m, db: db, ownCluster: m.place.cluster == status.ClusterID}
	reused, err := s.reusedNames(ctx)
	for _, k := range m.manifest.Keyspaces {
		if !s.ownCluster || reused[k.Name] {
			s.targets = append(s.targets, &target{keyspace: k, name: k.Name})
		}
	}
	if err != nil || len(s.targets) == 0 {
		return err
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
