// Package authorize decides what each request needs, and removes from responses what their receiver may not see.
//
// It is the only check of permissions. Every gRPC call of a client passes it on the node that the client has reached,
// before anything else happens; what that node forwards is trusted. The HTTP and Redis frontends and the dashboard are
// gRPC clients that act for their users, so their requests pass it too.
//
// methods.go lists the RPCs, and batch.go the operations of the Batch stream. What they don't list is denied.
package authorize

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/rpc"
)

// Checker checks the calls that one node receives.
type Checker struct {
	Authority *auth.Authority
	Guard     *rpc.Guard
	Map       *clustermap.Map
	Functions *functions.Manager
	Clock     *hlc.Clock
	// Refetch gets the keyspaces from the placement driver.
	Refetch func(context.Context) error
	// FindJob returns the job that a caller means by an id and, unless that is 0, by its timestamp.
	FindJob func(ctx context.Context, by jobcatalog.Caller, id string, created uint64) (*locuspb.Job, error)
}

// errUnknownKeyspace says that a check has to be repeated after the keyspaces were fetched.
var errUnknownKeyspace = errors.New("authorize: the node does not know the keyspace yet")

// scope checks the parts of one request, and keeps the first refusal. Its user is never an administrator of the cluster.
type scope struct {
	*Checker
	user    *policy.User
	fetched bool // the keyspaces were fetched for this request, so an unknown one does not exist
	err     error
	// restricted says that the request runs a function on data that the user may not read.
	restricted bool
	// limit is the length to which the lists of the response are cut after they were filtered; 0: none.
	limit int
	// appVersion is the version of an app's function for which the request was allowed; 0: any.
	appVersion uint32
}

// decide runs a check, and repeats it if it needs a keyspace that the node does not know yet.
func (c *Checker) decide(ctx context.Context, u *policy.User, check func(*scope)) (*scope, error) {
	s := &scope{Checker: c, user: u}
	check(s)
	if s.err != errUnknownKeyspace {
		return s, s.err
	}
	if err := c.Refetch(ctx); err != nil {
		return nil, err
	}
	s = &scope{Checker: c, user: u, fetched: true}
	check(s)
	return s, s.err
}

// try runs a check that does not count for the request, and returns its outcome.
func (s *scope) try(check func(*scope)) *scope {
	other := &scope{Checker: s.Checker, user: s.user, fetched: s.fetched}
	check(other)
	if other.err == errUnknownKeyspace {
		s.fail(other.err)
	}
	return other
}

func (s *scope) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

func (s *scope) deny(needs api.Grant, reason string) {
	s.fail(&api.DeniedError{User: s.user.Name, Needs: needs, Reason: reason})
}

// adminOnly refuses the request.
func (s *scope) adminOnly() { s.deny(api.ClusterAdmin(), "") }

// keyspace returns the keyspace of a global key. It fails the request unless grants can name that keyspace.
func (s *scope) keyspace(key []byte) (policy.Keyspace, bool) {
	id, ok := keys.KeyspaceOf(key)
	if !ok {
		s.fail(&api.InvalidArgumentError{Reason: "a key has no keyspace ID"})
		return policy.Keyspace{}, false
	}
	return s.keyspaceByID(id)
}

func (s *scope) keyspaceByID(id ids.KeyspaceID) (policy.Keyspace, bool) {
	switch name, l, known := s.Map.Named(id); {
	case id == kvclient.SystemKeyspace || s.Map.Own(id):
		s.adminOnly()
	case known:
		return policy.Keyspace{Name: name, Layout: l}, true
	case s.fetched || s.Map.Gone(id):
		s.fail(&api.KeyspaceNotFoundError{Name: "#" + strconv.FormatUint(uint64(id), 10)})
	default:
		s.fail(errUnknownKeyspace)
	}
	return policy.Keyspace{}, false
}

// key requires a permission on a global key.
func (s *scope) key(p api.Permission, key []byte, reason string) {
	if k, ok := s.keyspace(key); ok && !s.user.AllowsKey(p, k, key) {
		if p == api.PermissionWrite && k.RecordsDeploy(key) {
			s.administer(k.Name, reason)
		}
		s.lacks(p, k, keys.KeySpan(key), reason)
	}
}

// span requires a permission on a span of global keys.
func (s *scope) span(p api.Permission, span keys.Span, reason string) {
	if k, ok := s.keyspace(span.Start); ok && !s.user.AllowsSpan(p, k, span) {
		s.lacks(p, k, span, reason)
	}
}

// lacks refuses the request, and suggests the narrowest grant that would allow it. It suggests none on the whole reserved
// partition, nor on all partitions to the user of some, because nobody could tell from that command how much it opens.
func (s *scope) lacks(p api.Permission, k policy.Keyspace, span keys.Span, reason string) {
	needs := api.Grant{Permission: p, Keyspace: k.Name, Prefix: policy.PrefixOf(k, span)}
	if k.Group.Elements == 1 && string(needs.Prefix) == appfmt.Reserved {
		needs = api.Grant{}
		reason = fmt.Sprintf("user %q lacks the permission %s on the reserved partition of %q, "+
			"which has the queues and counters of all tenants", s.user.Name, p, k.Name)
	} else if k.Group.Elements == 1 && len(needs.Prefix) == 0 && s.user.IsTenant(k.Name) {
		needs = api.Grant{}
		reason = fmt.Sprintf("user %q lacks the permission %s on all partitions of %q; name one", s.user.Name, p, k.Name)
	}
	s.deny(needs, reason)
}

// named requires a permission on all keys of the keyspace with a name.
func (s *scope) named(p api.Permission, name string) {
	if !s.user.AllowsKeyspace(p, name) {
		s.deny(api.Grant{Permission: p, Keyspace: name}, "")
	}
}

// allowsKey reports whether the user has a permission on a global key, without failing the request.
func (s *scope) allowsKey(p api.Permission, key []byte) bool {
	probe := scope{Checker: s.Checker, user: s.user}
	k, ok := probe.keyspace(key)
	return ok && s.user.AllowsKey(p, k, key)
}

// allowsSpan is allowsKey for a span.
func (s *scope) allowsSpan(p api.Permission, span keys.Span) bool {
	probe := scope{Checker: s.Checker, user: s.user}
	k, ok := probe.keyspace(span.Start)
	return ok && s.user.AllowsSpan(p, k, span)
}

// groupOf returns the span of a key's group, all of which a function on the key can access.
func (s *scope) groupOf(key []byte) keys.Span {
	k, _ := s.keyspace(key)
	return k.GroupSpanOf(key)
}
