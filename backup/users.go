package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
)

// usersVersion is the cluster version from which there are users, and patternsVersion that from which grants can have
// patterns or the permission monitor.
const usersVersion, patternsVersion = 10, 13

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
}

// restricted reports whether the client's user is not an administrator of the cluster, and so can't see all of it.
func restricted(ctx context.Context, db *client.DB, version uint32) (bool, error) {
	if version < usersVersion {
		return false, nil
	}
	me, err := db.Auth().WhoAmI(ctx)
	admin := client.Grant{Permission: client.PermissionAdmin, Keyspace: client.AllKeyspaces}
	return me.Enabled && !slices.ContainsFunc(me.User.Grants, admin.Equal), err
}

// savedUsers returns the cluster's users for manifest.Users.
func savedUsers(ctx context.Context, db *client.DB) (json.RawMessage, error) {
	p, err := db.Auth().Policy(ctx)
	if err != nil {
		return nil, fmt.Errorf("reading the users: %w", err)
	}
	users := []user{}
	for _, u := range p.Users {
		saved := user{Name: u.Name, Requests: u.Limits.RequestsPerSecond, Fuel: u.Limits.FuelPerSecond}
		for _, g := range u.Grants {
			saved.Grants = append(saved.Grants, grant(g))
		}
		users = append(users, saved)
	}
	return json.Marshal(users)
}

// users returns the users of a backup. It refuses unknown fields, because a grant could allow more without one of them.
func (m *manifest) users() ([]client.User, error) {
	if m.Users == nil {
		return nil, fmt.Errorf("backup %s has no users: it was made without --users (CreateOptions.Users)", m.Backup)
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

// chooseUsers reads the users to restore, and checks that the client may manage users, before anything is written.
func (s *restorer) chooseUsers(ctx context.Context) (err error) {
	if !s.o.Users {
		if s.manifest.Users != nil && len(s.o.Keyspaces) == 0 {
			s.done.Omitted = append(s.done.Omitted, Omission{Kind: "users", Reason: "--users (RestoreOptions.Users) restores them"})
		}
		return nil
	}
	if s.users, err = s.manifest.users(); err != nil {
		return err
	}
	needs := uint32(usersVersion)
	for _, u := range s.users {
		if slices.ContainsFunc(u.Grants, needsPatterns) {
			needs = max(needs, patternsVersion)
		}
		if slices.ContainsFunc(u.Grants, func(g client.Grant) bool { return strings.HasPrefix(g.Keyspace, api.AppMark) }) {
			needs = uint32(version.Apps)
		}
	}
	if s.version < needs {
		return fmt.Errorf("restoring users needs cluster version %d: see locus upgrade status", needs)
	}
	_, err = s.db.Auth().Policy(ctx)
	return err
}

func needsPatterns(g client.Grant) bool {
	return g.Permission == client.PermissionMonitor || strings.HasSuffix(g.Function, "*") ||
		strings.HasSuffix(g.Keyspace, "*") && g.Keyspace != client.AllKeyspaces
}

func (s *restorer) restoreUsers(ctx context.Context) error {
	if len(s.users) == 0 {
		return nil
	}
	before, err := s.db.Auth().Policy(ctx) // they may have changed while the records were written
	if err != nil {
		return fmt.Errorf("reading the users: %w", err)
	}
	change, err := s.db.Auth().MergeUsers(ctx, s.users)
	if err != nil {
		return fmt.Errorf("restoring the users: %w", err)
	}
	s.done.Pending, s.done.UserChanges = change.Pending, userChanges(before.Users, s.users)
	for _, u := range s.users {
		s.done.Users = append(s.done.Users, u.Name)
	}
	return nil
}

// UserChange says what a restore has changed about a user. It may have undone a removal or a revocation.
type UserChange struct {
	Name    string
	Created bool           // the cluster did not have the user
	Granted []client.Grant // that the user did not have
	Limits  bool           // the user existed with other limits
}

func userChanges(before, restored []client.User) (changes []UserChange) {
	existing := make(map[string]client.User)
	for _, u := range before {
		existing[u.Name] = u
	}
	for _, u := range restored {
		old, found := existing[u.Name]
		c := UserChange{Name: u.Name, Created: !found, Limits: found && old.Limits != u.Limits}
		for _, g := range u.Grants {
			if !slices.ContainsFunc(old.Grants, g.Equal) {
				c.Granted = append(c.Granted, g)
			}
		}
		if c.Created || c.Limits || len(c.Granted) > 0 {
			changes = append(changes, c)
		}
	}
	return changes
}
