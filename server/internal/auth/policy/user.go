package policy

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/keys"
)

// User has the grants of a user, indexed so that a check takes logarithmic time. It is immutable.
type User struct {
	Name   string
	Grants []api.Grant
	Limits Limits

	admin     bool
	keyspaces map[string]*access // by name
	all       *access            // of grants on all keyspaces, or nil
	functions map[string][]api.Grant
}

// Limits are rates per second on one node; 0 is no limit.
type Limits struct{ Requests, Fuel uint64 }

// Keyspace is a keyspace as grants name it, with the layout of its global keys.
type Keyspace struct {
	Name string
	keys.Layout
}

// access is what a user may do in one keyspace.
type access struct{ read, write, admin prefixes }

// Unrestricted returns a user that may do everything.
func Unrestricted(name string) *User {
	return &User{Name: name, Grants: []api.Grant{api.ClusterAdmin()}, admin: true}
}

func newUser(m *authpb.User) *User {
	u := &User{
		Name: m.Name, Limits: Limits{m.Limits.GetRequestsPerSecond(), m.Limits.GetFuelPerSecond()},
		keyspaces: make(map[string]*access), functions: make(map[string][]api.Grant),
	}
	for _, g := range m.Grants {
		u.add(api.GrantFromProto(g))
	}
	for _, a := range u.keyspaces {
		a.read, a.write, a.admin = a.read.minimal(), a.write.minimal(), a.admin.minimal()
	}
	u.all = u.keyspaces[api.AllKeyspaces]
	return u
}

func (u *User) add(g api.Grant) {
	u.Grants = append(u.Grants, g)
	u.admin = u.admin || g.Equal(api.ClusterAdmin())
	a := u.keyspaces[g.Keyspace]
	if a == nil {
		a = new(access)
		u.keyspaces[g.Keyspace] = a
	}
	switch g.Permission {
	case api.PermissionRead:
		a.read = append(a.read, g.Prefix)
	case api.PermissionWrite:
		a.write = append(a.write, g.Prefix)
	case api.PermissionAdmin:
		a.read, a.write, a.admin = append(a.read, g.Prefix), append(a.write, g.Prefix), append(a.admin, g.Prefix)
	case api.PermissionExecute:
		u.functions[g.Function] = append(u.functions[g.Function], g)
	}
}

// Admin reports whether the user administers the cluster, and so may do everything.
func (u *User) Admin() bool { return u.admin }

// AllowsKey reports whether the user has the permission read, write or admin on a global key of a keyspace.
func (u *User) AllowsKey(p api.Permission, k Keyspace, key []byte) bool {
	_, ok := u.shortestPrefix(p, k.Name, userKey(k, key))
	return ok
}

// AllowsSpan is AllowsKey for a span of global keys. One grant has to cover all of it.
func (u *User) AllowsSpan(p api.Permission, k Keyspace, span keys.Span) bool {
	prefix, ok := u.shortestPrefix(p, k.Name, userKey(k, span.Start))
	return ok && covers(prefix, k, span)
}

// AllowsKeyspace is AllowsKey for all keys of the keyspace with a name, which need not exist.
func (u *User) AllowsKeyspace(p api.Permission, name string) bool {
	_, ok := u.shortestPrefix(p, name, nil)
	return ok
}

// Executable returns the grants by which the user may execute a function, anywhere.
func (u *User) Executable(function string) []api.Grant { return u.functions[function] }

// Keeps reports whether the user still has every permission that it had in an earlier revision.
func (u *User) Keeps(earlier *User) bool {
	return u.admin || !slices.ContainsFunc(earlier.Grants, func(g api.Grant) bool { return !slices.ContainsFunc(u.Grants, g.Equal) })
}

// shortestPrefix returns the shortest prefix of a user key on which the user has a permission.
func (u *User) shortestPrefix(p api.Permission, keyspace string, key []byte) ([]byte, bool) {
	if u.admin {
		return nil, true
	}
	own, ok := u.keyspaces[keyspace].of(p).find(key)
	if general, found := u.all.of(p).find(key); found && (!ok || len(general) < len(own)) {
		return general, true
	}
	return own, ok
}

func (a *access) of(p api.Permission) prefixes {
	switch {
	case a == nil:
	case p == api.PermissionRead:
		return a.read
	case p == api.PermissionWrite:
		return a.write
	case p == api.PermissionAdmin:
		return a.admin
	}
	return nil
}

// Covers reports whether a span of global keys is within a grant or, if the grant is exact, equal to it.
func Covers(g api.Grant, k Keyspace, span keys.Span) bool {
	switch {
	case g.Keyspace != k.Name && g.Keyspace != api.AllKeyspaces:
		return false
	case !g.Exact:
		return bytes.HasPrefix(userKey(k, span.Start), g.Prefix) && covers(g.Prefix, k, span)
	case len(g.Prefix) == 0:
		return span.Equal(k.All())
	case k.Partition == keys.PartitionHash && !k.Group.OneGroup(g.Prefix):
		return false // the keys are spread over the buckets, so any span would have only some of them
	}
	return span.Equal(keys.PrefixSpan(k.Encode(g.Prefix)))
}

// covers reports whether all keys of a span have a prefix. REQUIRES: the span's start has it.
//
// Rule U11: A prefix covers no span of several hash buckets.
// In a hash-partitioned keyspace, the header of a key has its bucket. So a grant on a prefix allows keys and groups,
// but no scan of the keyspace.
//
// Without it: each bucket holds keys of every prefix, and the scan returns them.
//
// Tests: TestPrefixes, TestExactGrantsInHashKeyspaces; in server/internal/auth/authorize,
// TestU11PrefixesInHashKeyspaces.
func covers(prefix []byte, k Keyspace, span keys.Span) bool {
	if len(prefix) == 0 {
		return k.All().ContainsSpan(span)
	}
	global := span.Start[:k.HeaderLen()+len(prefix)]
	return keys.Span{Start: global, End: keys.PrefixEnd(global)}.ContainsSpan(span)
}

// userKey strips the header of a global key. The bound of a span may be shorter than the header.
func userKey(k Keyspace, global []byte) []byte { return global[min(len(global), k.HeaderLen()):] }

// PrefixOf returns the longest prefix whose grant would cover a span of global keys.
func PrefixOf(k Keyspace, span keys.Span) []byte { return userKey(k, span.Prefix()) }

// prefixes is a set of key prefixes.
type prefixes [][]byte

// minimal sorts the set, and removes the prefixes that others cover.
func (s prefixes) minimal() (out prefixes) {
	slices.SortFunc(s, bytes.Compare)
	for _, p := range s {
		if len(out) == 0 || !bytes.HasPrefix(p, out[len(out)-1]) {
			out = append(out, p)
		}
	}
	return out
}

// find returns the prefix that a key has. REQUIRES: the set is minimal, so only the last one up to the key can match.
func (s prefixes) find(key []byte) ([]byte, bool) {
	i, equal := slices.BinarySearchFunc(s, key, bytes.Compare)
	if !equal {
		i--
	}
	if i < 0 || !bytes.HasPrefix(key, s[i]) {
		return nil, false
	}
	return s[i], true
}
