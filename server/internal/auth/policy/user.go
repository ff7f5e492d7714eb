package policy

import (
	"bytes"
	"slices"
	"strings"
	"sync"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/namepattern"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf"
)

// User has the grants of a user, indexed so that a check takes logarithmic time. It is immutable.
type User struct {
	Name   string
	Grants []api.Grant
	Limits Limits
	// Revision is that of the policy.
	Revision uint64

	admin, monitor bool
	keyspaces      namepattern.Index[access]
	functions      namepattern.Index[[]api.Grant] // the grants of execute
	monitored      namepattern.Index[bool]        // the functions in grants of monitor
	monitoring     *User                          // see Monitoring
	reaches        sync.Map                       // by function: the result of Reach
}

// Limits are rates per second on one node; 0 is no limit.
type Limits struct{ Requests, Fuel uint64 }

// Keyspace is a keyspace as grants name it, with the layout of its global keys.
type Keyspace struct {
	Name string
	keys.Layout
}

// RecordsDeploy reports whether a global key is one that chooses the code of an app, so that writing it needs admin.
func (k Keyspace) RecordsDeploy(key []byte) bool {
	return k.Group.Elements == 1 && bytes.HasPrefix(userKey(k, key), []byte(appfmt.Deploys))
}

// access is what a user may do in one keyspace.
type access struct {
	read, write, admin prefixes
	executes           bool        // some function, on some keys
	functions          []api.Grant // the grants of execute on an app
}

// Unrestricted returns a user that may do everything.
func Unrestricted(name string) *User {
	return &User{Name: name, Grants: []api.Grant{api.ClusterAdmin()}, admin: true}
}

func newUser(m *authpb.User) *User {
	u := &User{Name: m.Name, Limits: Limits{m.Limits.GetRequestsPerSecond(), m.Limits.GetFuelPerSecond()}}
	u.monitoring = &User{Name: u.Name, Limits: u.Limits}
	u.monitoring.monitoring = u.monitoring
	granted := make(map[*access]bool)
	for _, m := range m.Grants {
		g := api.GrantFromProto(m)
		granted[u.add(g)] = true
		if g.Permission == api.PermissionMonitor {
			u.monitoring.add(g)
		}
	}
	for a := range granted {
		a.read = a.read.minimal()
		a.write = a.write.minimal()
		a.admin = a.admin.minimal()
	}
	if u.admin && !u.monitoring.monitor {
		u.monitoring.add(api.MonitorGrant(""))
	}
	return u
}

// add indexes a grant, and returns the access to its keyspace.
func (u *User) add(g api.Grant) *access {
	u.Grants = append(u.Grants, g)
	u.admin = u.admin || g.Equal(api.ClusterAdmin())
	a := u.keyspaces.At(g.Keyspace)
	switch g.Permission {
	case api.PermissionRead:
		a.read = append(a.read, g.Prefix)
	case api.PermissionWrite:
		a.write = append(a.write, g.Prefix)
	case api.PermissionAdmin:
		a.read = append(a.read, g.Prefix)
		a.write = append(a.write, g.Prefix)
		a.admin = append(a.admin, g.Prefix)
	case api.PermissionExecute:
		grants := &a.functions
		if _, onApp := g.App(); !onApp {
			grants = u.functions.At(g.Function)
		}
		*grants, a.executes = append(*grants, g), true
	case api.PermissionMonitor:
		if g.Function == "" {
			u.monitor = true
		} else {
			u.monitored.At(g.Function)
		}
	}
	return a
}

// Admin reports whether the user administers the cluster, and so may do everything.
func (u *User) Admin() bool { return u.admin }

// Monitors reports whether the user may see the statistics and the activity of the whole cluster, without keys,
// arguments or logs. An administrator may.
func (u *User) Monitors() bool { return u.admin || u.monitor }

// MonitorsFunction reports whether the user may see the statistics of a function.
func (u *User) MonitorsFunction(name string) bool { return u.Monitors() || u.MayReadLog(name) }

// MayReadLog reports whether the user may read the log of a function, as far as it is about records that it may read.
func (u *User) MayReadLog(function string) (ok bool) {
	if !strings.HasPrefix(function, udf.ReservedPrefix) {
		u.monitored.EachFunction(function, func(*bool) { ok = true })
	}
	app, _, _ := appfmt.Split(function)
	return ok || u.admin || u.AdministersApp(app)
}

// Monitoring returns the user as its tokens for monitoring see it: with no other permission than monitor.
func (u *User) Monitoring() *User { return u.monitoring }

// MonitorsOnly reports whether u is a result of Monitoring. It has its user's name, but must not be treated as the owner
// of what that user owns.
func (u *User) MonitorsOnly() bool { return u.monitoring == u }

// AllowsKey reports whether the user has the permission read, write or admin on a global key of a keyspace.
func (u *User) AllowsKey(p api.Permission, k Keyspace, key []byte) bool {
	_, ok := u.prefixIn(p, k, key)
	return ok
}

// AllowsSpan is AllowsKey for a span of global keys. One grant has to cover all of it.
func (u *User) AllowsSpan(p api.Permission, k Keyspace, span keys.Span) bool {
	prefix, ok := u.prefixIn(p, k, span.Start)
	return ok && covers(prefix, k, span)
}

// AllowsKeyspace is AllowsKey for all keys of the keyspace with a name, which need not exist.
func (u *User) AllowsKeyspace(p api.Permission, name string) bool {
	_, ok := u.shortestPrefix(p, name, nil)
	return ok
}

// AllowsApp is AllowsKeyspace for both keyspaces of an app.
func (u *User) AllowsApp(p api.Permission, app string) bool {
	return u.AllowsKeyspace(p, app) && u.AllowsKeyspace(p, app+tables.IndexSuffix)
}

// AdministersApp reports whether the user may do everything with an app, which need not exist, and with its functions.
func (u *User) AdministersApp(app string) bool {
	return app != "" && u.AllowsApp(api.PermissionAdmin, app)
}

// Executable returns the grants by which the user may execute a function, anywhere. No pattern matches a built-in one.
func (u *User) Executable(function string) (grants []api.Grant) {
	if strings.HasPrefix(function, udf.ReservedPrefix) {
		return nil
	}
	if app, member, inApp := appfmt.Split(function); inApp {
		u.keyspaces.Each(app, func(a *access) { grants = append(grants, a.functions...) })
		grants = slices.DeleteFunc(grants, func(g api.Grant) bool { return g.Function != "" && !namepattern.MatchFunction(g.Function, member) })
	}
	u.functions.EachFunction(function, func(more *[]api.Grant) {
		if grants == nil {
			grants = *more
		} else {
			grants = slices.Concat(grants, *more)
		}
	})
	return grants
}

// IsTenant reports whether one of the user's grants covers only a part of a keyspace.
func (u *User) IsTenant(keyspace string) bool {
	return slices.ContainsFunc(u.Grants, func(g api.Grant) bool {
		pattern, _ := g.App()
		return len(g.Prefix) > 0 && namepattern.Match(pattern, keyspace)
	})
}

// Closed returns the widest span around a global key to which none of some of the user's grants applies, within the key's
// keyspace or hash bucket. It returns false if one applies to the key.
func (u *User) Closed(k Keyspace, global []byte, counts func(api.Grant) bool) (keys.Span, bool) {
	var open [][]byte
	for _, g := range u.Grants {
		if counts(g) && namepattern.Match(g.Keyspace, k.Name) {
			open = append(open, g.Prefix)
		}
	}
	if k.Group.Elements > 0 && u.AllowsKey(api.PermissionRead, k, k.Encode(definitions)) {
		open = append(open, definitions)
	}
	if len(open) == 0 {
		return k.All(), true
	}
	if len(global) < k.HeaderLen() {
		return keys.Span{}, false
	}

	header := global[:k.HeaderLen()]
	closed := keys.PrefixSpan(header)
	for _, prefix := range open {
		switch granted := keys.PrefixSpan(slices.Concat(header, prefix)); {
		case granted.Contains(global):
			return keys.Span{}, false
		case bytes.Compare(global, granted.Start) < 0:
			closed = closed.Intersect(keys.Span{End: granted.Start})
		default:
			closed = closed.Intersect(keys.Span{Start: granted.End})
		}
	}
	return closed, true
}

// Keeps reports whether the user still has every permission that it had in an earlier revision.
func (u *User) Keeps(earlier *User) bool {
	return u.admin || !slices.ContainsFunc(earlier.Grants, func(g api.Grant) bool { return !slices.ContainsFunc(u.Grants, g.Equal) })
}

// definitions is the prefix of the keys with the definitions of partitioned tables.
var definitions = []byte(appfmt.Definitions)

// prefixIn is shortestPrefix for a global key. In a keyspace with groups of tuple elements, whoever has a grant on any
// key may also read the definitions, so that one grant covers all that the user of a partition needs.
func (u *User) prefixIn(p api.Permission, k Keyspace, global []byte) (prefix []byte, ok bool) {
	key := userKey(k, global)
	if p == api.PermissionWrite && k.RecordsDeploy(global) {
		p = api.PermissionAdmin
	}
	if prefix, ok = u.shortestPrefix(p, k.Name, key); p != api.PermissionRead || k.Group.Elements == 0 ||
		!bytes.HasPrefix(key, definitions) || ok && len(prefix) <= len(definitions) {
		return prefix, ok
	}
	u.keyspaces.Each(k.Name, func(a *access) { ok = ok || len(a.read)+len(a.write) > 0 || a.executes })
	return definitions, ok
}

// shortestPrefix returns the shortest prefix of a user key on which the user has a permission.
func (u *User) shortestPrefix(p api.Permission, keyspace string, key []byte) (shortest []byte, ok bool) {
	if u.admin {
		return nil, true
	}
	u.keyspaces.Each(keyspace, func(a *access) {
		if prefix, found := a.of(p).find(key); found && (!ok || len(prefix) < len(shortest)) {
			shortest, ok = prefix, true
		}
	})
	return shortest, ok
}

func (a *access) of(p api.Permission) prefixes {
	switch p {
	case api.PermissionRead:
		return a.read
	case api.PermissionWrite:
		return a.write
	case api.PermissionAdmin:
		return a.admin
	}
	return nil
}

// Covers reports whether a span of global keys is within a grant or, if the grant is exact, equal to it.
func Covers(g api.Grant, k Keyspace, span keys.Span) bool {
	switch {
	case !namepattern.Match(g.Keyspace, k.Name):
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
// Tests: TestPrefixes, TestExactGrantsInHashKeyspaces; in internal/suites/permissions,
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

// PrefixOf returns the longest prefix whose grant would cover a span of global keys. The user of a partition needs
// all of it, because its records, entries and definitions belong together. The members of the reserved partition do
// not, so there the prefix is that of one table, its indexes, a queue or a counter. It is appfmt.Reserved if the span
// has several of those.
func PrefixOf(k Keyspace, span keys.Span) []byte {
	prefix := userKey(k, span.Prefix())
	if end := bytes.IndexByte(prefix, '/'); end > 0 && k.Group.Elements == 1 && bytes.HasPrefix(prefix, []byte(appfmt.Queues)) {
		return prefix[:end+1] // one queue of an app
	}
	if k.Group.Elements == 1 && bytes.HasPrefix(prefix, []byte(appfmt.Reserved)) {
		return reservedMember(prefix)
	}
	if k.Group.Elements > 0 {
		return k.Group.Of(prefix)
	}
	return prefix
}

// reservedMember is PrefixOf in the reserved partition. There the name of a member follows the partition, or the number
// of an area. A counter keeps the rest of its key, which often names a tenant.
func reservedMember(prefix []byte) []byte {
	if rest, ok := bytes.CutPrefix(prefix, []byte(appfmt.Counters)); ok && len(rest) > 0 {
		return prefix
	}
	for _, elements := range []int{2, 3} {
		member, _, _ := tuple.Cut(prefix, elements)
		if unpacked, _ := tuple.Unpack(member); len(unpacked) == elements {
			if _, named := unpacked[elements-1].(string); named {
				return member
			}
		}
	}
	for _, area := range []string{appfmt.Definitions, appfmt.Deploys} { // they have no tenant's data
		if bytes.HasPrefix(prefix, []byte(area)) {
			return []byte(area)
		}
	}
	return []byte(appfmt.Reserved)
}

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
