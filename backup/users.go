package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
)

// access is what a backup says about who could reach its data.
type access struct {
	// Users is a list of user. It is nil if the backup's own user could not read them, or an earlier release did not.
	Users json.RawMessage `json:"users,omitempty"`
	// Removed names the users that the cluster had removed, as far as it knew them.
	Removed []string `json:"removed_users,omitempty"`
	// Enforced says whether the cluster enforced permissions. Earlier releases did not record it.
	Enforced *bool `json:"permissions,omitempty"`
}

// user is a user in a manifest. Tokens are never saved, because a restore would bring back those that were revoked.
type user struct {
	Name     string  `json:"name"`
	Grants   []grant `json:"grants,omitempty"`
	Requests uint64  `json:"requests_per_second,omitempty"`
	Fuel     uint64  `json:"fuel_per_second,omitempty"`
}

// grant is a client.Grant in a manifest.
type grant struct {
	Permission client.Permission `json:"permission"`
	Keyspace   string            `json:"keyspace"`
	Prefix     []byte            `json:"prefix,omitempty"`
	Function   string            `json:"function,omitempty"`
	Exact      bool              `json:"exact,omitempty"`
	Argument   []byte            `json:"argument"` // null allows any, and "" only the empty one
	Unconfined bool              `json:"unconfined,omitempty"`
}

func isAdmin(u client.User) bool { return slices.ContainsFunc(u.Grants, api.ClusterAdmin().Equal) }

// userNamed returns the user with a name.
func userNamed(users []client.User, name string) (client.User, bool) {
	if i := slices.IndexFunc(users, func(u client.User) bool { return u.Name == name }); i >= 0 {
		return users[i], true
	}
	return client.User{}, false
}

// restricted reports whether the client's user is not an administrator of the cluster, and so can't see all of it.
func restricted(ctx context.Context, db *client.DB) (bool, error) {
	me, err := db.Auth().WhoAmI(ctx)
	return me.Enabled && !isAdmin(me.User), err
}

// readAccess reads the cluster's users. A restricted user learns only that permissions are enforced.
func readAccess(ctx context.Context, db *client.DB, restricted bool) (access, error) {
	if restricted {
		return access{Enforced: new(true)}, nil
	}
	p, err := db.Auth().Policy(ctx)
	if err != nil {
		return access{}, fmt.Errorf("reading the users: %w", err)
	}
	users := []user{}
	for _, u := range p.Users {
		saved := user{Name: u.Name, Requests: u.Limits.RequestsPerSecond, Fuel: u.Limits.FuelPerSecond}
		for _, g := range u.Grants {
			saved.Grants = append(saved.Grants, grant(g))
		}
		users = append(users, saved)
	}
	encoded, err := json.Marshal(users)
	return access{Users: encoded, Removed: p.Removed, Enforced: &p.Enabled}, err
}

// users returns the users of a backup. It refuses unknown fields, because a grant could allow more without one of them.
func (m *manifest) users() ([]client.User, error) {
	if m.Users == nil {
		return nil, nil
	}
	var saved []user
	d := json.NewDecoder(bytes.NewReader(m.Users))
	d.DisallowUnknownFields()
	if err := d.Decode(&saved); err != nil {
		return nil, fmt.Errorf("the users of backup %s may need a later release: %w", m.Backup, err)
	}
	var users []client.User
	for _, s := range saved {
		u := client.User{Name: s.Name, Limits: client.UserLimits{RequestsPerSecond: s.Requests, FuelPerSecond: s.Fuel}}
		for _, g := range s.Grants {
			u.Grants = append(u.Grants, client.Grant(g))
		}
		users = append(users, u)
	}
	return users, nil
}

// readUsers reads the backup's users. For another cluster, it leaves out the users and grants that the repository's newest
// backup of that cluster lacks, because they were revoked in between.
func (s *restorer) readUsers(ctx context.Context) (err error) {
	if s.o.Users && s.manifest.Users == nil {
		return fmt.Errorf("backup %s has no users: leave out --users (RestoreOptions.Users)", s.place.id)
	}
	if s.users, err = s.manifest.users(); err != nil || s.ownCluster {
		return err
	}
	omit := func(kind, reason string) {
		s.manifest.Omitted = append(s.manifest.Omitted, Omission{Kind: kind, Reason: reason})
	}
	if s.manifest.Users == nil && len(s.o.Keyspaces) == 0 {
		omit("users", "the backup has none; create them, with their grants, before you resume their jobs")
	}
	if len(s.users) == 0 {
		return nil
	}

	newest, err := s.repo.locate(ctx, MomentOptions{Cluster: s.place.cluster, Keyspaces: s.manifest.Selected})
	if err != nil { // damage to the newest backup is a common reason to restore an older one
		omit("revocations", err.Error())
		return nil
	}
	if newest.at <= s.at {
		return nil
	}
	if newest.manifest.Users == nil {
		omit("revocations", "the newest backup has no users, so repeat those that followed this backup")
		return nil
	}
	latest, err := newest.manifest.users()
	var kept []client.User
	for _, u := range s.users {
		if now, ok := userNamed(latest, u.Name); ok {
			u.Grants = slices.DeleteFunc(u.Grants, func(g client.Grant) bool { return !slices.ContainsFunc(now.Grants, g.Equal) })
			kept = append(kept, u)
		}
	}
	s.users = kept
	return err
}

// restoreUsers creates the users that the cluster has never had (rule O23).
func (s *restorer) restoreUsers(ctx context.Context) error {
	whole := len(s.o.Keyspaces) == 0
	if s.ownCluster || len(s.users) == 0 || !whole && !s.o.Users {
		return nil
	}
	policy, err := s.db.Auth().Policy(ctx)
	if err != nil {
		return fmt.Errorf("reading the users: %w", err)
	}
	keyspaces, err := s.readOrigins(ctx)
	if err != nil {
		return err
	}

	var created []client.User
	for _, u := range s.users {
		omit := func(kind, reason string) {
			s.done.Omitted = append(s.done.Omitted, Omission{Kind: kind, Name: u.Name, Reason: reason})
		}
		present, exists := userNamed(policy.Users, u.Name)
		switch {
		case isAdmin(present):
		case exists:
			omit("user", "the cluster has this user, who keeps the present grants")
		case slices.Contains(policy.Removed, u.Name):
			omit("user", "it was removed from this cluster")
		case policy.RemovedUnknown && !s.o.Users:
			omit("user", "it may have been removed from this cluster; --users (RestoreOptions.Users) creates it")
		default:
			u.Grants = slices.DeleteFunc(u.Grants, func(g client.Grant) bool {
				other := keyspaces.beyond(g)
				if other != "" {
					omit("grant", fmt.Sprintf("%s would also open keyspace %s", g, other))
				}
				return other != ""
			})
			created = append(created, u)
		}
	}
	if len(created) == 0 {
		return nil
	}

	change, err := s.db.Auth().Preparing().MergeUsers(ctx, created)
	if err != nil {
		return fmt.Errorf("restoring the users: %w", err)
	}
	s.done.Pending = change.Pending
	s.done.Users = lists.Map(created, func(u client.User) string { return u.Name })
	return nil
}
