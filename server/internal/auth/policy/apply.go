package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/namepattern"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/udf"
)

const (
	// NodePrefix begins the names under which node certificates appear. No user can have such a name.
	NodePrefix = "node:"

	maxName     = 64 // the longest common name that X.509 allows
	maxArgument = 16 << 10
	maxFunction = 256
	// keptRequests is how many changes can follow a request before a late copy of it is not recognized.
	keptRequests = 64
	// keptRemovals bounds the names of removed users, to at most a sixteenth of a policy's bytes.
	keptRemovals = 1000
)

// MaxBytes bounds a policy at a cluster version. Earlier releases read it from a single value.
func MaxBytes(at version.Number) int {
	if at < version.Sharing {
		return keys.MaxValueLen - 1<<10
	}
	return 1 << 20
}

// Needs returns the cluster version from which all nodes understand the result of a request.
func Needs(req *authpb.ChangeRequest) version.Number {
	needs := version.Users
	for _, op := range req.Operations {
		g := op.GetGrant()
		if _, onApp := api.GrantFromProto(g).App(); onApp {
			needs = max(needs, version.Apps)
		}
		if g.GetUnconfined() {
			return version.SafeDefaults
		}
		_, keyspaces := namepattern.Cut(g.GetKeyspace())
		_, functions := namepattern.Cut(g.GetFunction())
		if op.GetCreateMonitorToken() != nil || g.GetPermission() == string(api.PermissionMonitor) ||
			functions || keyspaces && g.GetKeyspace() != api.AllKeyspaces {
			needs = max(needs, version.Sharing)
		}
	}
	return needs
}

// CheckEnforced refuses a request that seems to restrict a user while permissions are off, unless the request says that
// it prepares them, or enables them itself. p may be nil.
func CheckEnforced(p *Policy, req *authpb.ChangeRequest) error {
	if p == nil || p.Enabled() || req.Prepares || Enables(req) || !slices.ContainsFunc(req.Operations, restricts) {
		return nil
	}
	return invalid(`permissions are off, so every client has full access and this change would not be enforced: ` +
		`first run "locus auth enable", which needs TLS, or prepare that with --prepare (in Go, Auth.Preparing)`)
}

// Enables reports whether a request turns permissions on.
func Enables(req *authpb.ChangeRequest) bool {
	return slices.ContainsFunc(req.Operations, func(op *authpb.Operation) bool { return op.GetEnable() != nil })
}

func restricts(op *authpb.Operation) bool {
	return op.GetGrant() != nil || op.GetRevoke() != nil || op.GetRemoveUser() != nil || proto.Size(op.GetSetLimits()) > 0
}

// Apply returns the policy that results from a request, or p itself if it has the request already. nodeName is the
// --tls-node-name that all nodes have, and limit is the result of MaxBytes.
func Apply(p *Policy, req *authpb.ChangeRequest, now hlc.Timestamp, nodeName string, limit int) (*Policy, error) {
	if req.Id == 0 {
		return nil, invalid("the request has no id")
	}
	if slices.Contains(p.message.Requests, req.Id) {
		return p, nil
	}
	e := edit{Policy: proto.CloneOf(p.message), now: now.Time()}
	e.Revision = max(e.Revision+1, uint64(now))
	e.Requests = append(e.Requests[max(0, len(e.Requests)-keptRequests+1):], req.Id)
	dropExpired(e.Policy, e.now)
	for _, op := range req.Operations {
		if err := e.apply(op); err != nil {
			return nil, err
		}
	}
	if e.Enabled && !slices.ContainsFunc(e.Users, func(u *authpb.User) bool { return indexOf(u, api.ClusterAdmin()) >= 0 }) {
		return nil, invalid("the cluster would have no administrator left: first run locus grant admin --to another user")
	}
	e.NodeName = ""
	if e.Enabled {
		e.NodeName = nodeName
	}
	b, err := proto.Marshal(e.Policy)
	if err != nil {
		return nil, err
	}
	// The reserve lets a change that only removes something succeed, although it adds its id.
	if len(b) > limit && slices.ContainsFunc(req.Operations, grows) {
		return nil, &api.LimitError{What: "size of all users, grants and tokens", Limit: int64(limit), Got: int64(len(b))}
	}
	return Decode(b)
}

func grows(op *authpb.Operation) bool {
	switch op.GetKind().(type) {
	case *authpb.Operation_RemoveUser, *authpb.Operation_Revoke, *authpb.Operation_RevokeToken, *authpb.Operation_Disable:
		return false
	}
	return true
}

// edit is a policy that is being changed.
type edit struct {
	*authpb.Policy
	now time.Time
}

func (e edit) apply(op *authpb.Operation) error {
	switch kind := op.GetKind().(type) {
	case *authpb.Operation_CreateUser:
		return e.createUser(op.User, kind.CreateUser.GetIfMissing())
	case *authpb.Operation_RevokeToken:
		return e.revokeToken(kind.RevokeToken)
	case *authpb.Operation_Disable:
		e.Enabled = false
		return nil
	case *authpb.Operation_Enable:
		if err := e.createUser(op.User, true); err != nil {
			return err
		}
		e.Enabled, e.FirstEnabled = true, cmp.Or(e.FirstEnabled, e.Revision)
		op = &authpb.Operation{User: op.User, Kind: &authpb.Operation_Grant{Grant: api.GrantToProto(api.ClusterAdmin())}}
	case nil:
		return invalid("the request has an operation that this release does not know")
	}
	i, ok := e.find(op.User)
	if !ok {
		return &api.UserNotFoundError{Name: op.User}
	}
	u := e.Users[i]
	switch kind := op.Kind.(type) {
	case *authpb.Operation_RemoveUser:
		e.Users = slices.Delete(e.Users, i, i+1)
		e.noteRemoved(u.Name)
	case *authpb.Operation_Grant:
		return grant(u, kind.Grant)
	case *authpb.Operation_Revoke:
		return revoke(u, api.GrantFromProto(kind.Revoke))
	case *authpb.Operation_CreateToken:
		return e.createToken(u, kind.CreateToken, false)
	case *authpb.Operation_CreateMonitorToken:
		return e.createToken(u, kind.CreateMonitorToken, true)
	case *authpb.Operation_SetLimits:
		u.Limits = kind.SetLimits
	}
	return nil
}

// noteRemoved adds a name to the removed users. A list that would be incomplete is dropped.
func (e edit) noteRemoved(name string) {
	switch {
	case e.Removed == nil || slices.Contains(e.Removed.Names, name):
	case len(e.Removed.Names) < keptRemovals:
		e.Removed.Names = append(e.Removed.Names, name)
	default:
		e.Removed = nil
	}
}

func (e edit) find(name string) (int, bool) {
	return slices.BinarySearchFunc(e.Users, name, func(u *authpb.User, name string) int { return strings.Compare(u.Name, name) })
}

func (e edit) createUser(name string, ifMissing bool) error {
	i, exists := e.find(name)
	switch {
	case exists && ifMissing:
		return nil
	case exists:
		return &api.UserExistsError{Name: name}
	case name == "":
		return invalid("a user needs a name")
	case len(name) > maxName:
		return &api.LimitError{What: "length of a user's name", Limit: maxName, Got: int64(len(name))}
	case strings.HasPrefix(name, NodePrefix), name[0] == '-':
		return invalid("a user's name can't begin with %q or \"-\"", NodePrefix)
	case name != strings.TrimSpace(name), strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return invalid("the user name %q has a control character, or begins or ends with a space", name)
	}
	e.Users = slices.Insert(e.Users, i, &authpb.User{Name: name})
	return nil
}

func (e edit) createToken(u *authpb.User, t *authpb.CreateToken, monitor bool) error {
	const longest = 100 * 365 * 24 * time.Hour
	if len(t.GetHash()) != len(api.TokenHash{}) || t.TtlMs < 0 || t.TtlMs > longest.Milliseconds() {
		return invalid("a token needs a SHA-256 hash, and a time to live of at most 100 years")
	}
	if owner, _ := e.findToken(api.TokenHash(t.Hash).ID()); owner != nil {
		return invalid("the token exists already")
	}
	token := &authpb.Token{Hash: t.Hash, CreatedMs: e.now.UnixMilli(), Monitor: monitor}
	if t.TtlMs > 0 {
		token.ExpiresMs = token.CreatedMs + t.TtlMs
	}
	u.Tokens = append(u.Tokens, token)
	return nil
}

func (e edit) revokeToken(id string) error {
	if strings.HasPrefix(id, api.TokenPrefix) { // the error must not repeat a secret
		return invalid("a token is revoked by its id, not by its text: see locus token list")
	}
	u, i := e.findToken(id)
	if u == nil {
		return invalid("no token has the id %q: it may have expired; see locus token list", id)
	}
	u.Tokens = slices.Delete(u.Tokens, i, i+1)
	return nil
}

func (e edit) findToken(id string) (*authpb.User, int) {
	for _, u := range e.Users {
		if i := slices.IndexFunc(u.Tokens, func(t *authpb.Token) bool { return api.TokenHash(t.Hash).ID() == id }); i >= 0 {
			return u, i
		}
	}
	return nil, 0
}

func dropExpired(m *authpb.Policy, now time.Time) {
	for _, u := range m.Users {
		u.Tokens = slices.DeleteFunc(u.Tokens, func(t *authpb.Token) bool { return t.ExpiresMs != 0 && t.ExpiresMs <= now.UnixMilli() })
	}
}

func grant(u *authpb.User, m *locuspb.Grant) error {
	if len(m.ProtoReflect().GetUnknown()) > 0 { // ignoring it could allow more than was meant (rule R3)
		return invalid("the grant has a restriction that this release does not know")
	}
	g := api.GrantFromProto(m)
	if err := checkGrant(g); err != nil {
		return err
	}
	if indexOf(u, g) < 0 {
		u.Grants = append(u.Grants, m)
	}
	return nil
}

func revoke(u *authpb.User, g api.Grant) error {
	if i := indexOf(u, g); i >= 0 {
		u.Grants = slices.Delete(u.Grants, i, i+1)
		return nil
	}
	return invalid("user %q has no grant of %s; a grant can only be revoked exactly as it was given: see locus user show", u.Name, g)
}

func indexOf(u *authpb.User, g api.Grant) int {
	return slices.IndexFunc(u.Grants, func(m *locuspb.Grant) bool { return g.Equal(api.GrantFromProto(m)) })
}

func checkGrant(g api.Grant) error {
	pattern, onApp := g.App()
	if g.Keyspace != api.AllKeyspaces {
		name, _ := namepattern.Cut(pattern) // so no pattern matches a keyspace of the cluster's own
		if err := keys.CheckName(name); err != nil {
			return invalid(`%v; a pattern ends with "*", as in "shop_*", and %q stands for all keyspaces`, err, api.AllKeyspaces)
		}
	}
	switch {
	case len(g.Prefix) > keys.MaxKeyLen:
		return &api.LimitError{What: "length of a grant's prefix", Limit: keys.MaxKeyLen, Got: int64(len(g.Prefix))}
	case g.Unconfined && (g.Permission != api.PermissionExecute || onApp || len(g.Prefix) == 0):
		return invalid("only a grant of execute on a prefix of a keyspace can be unconfined")
	case onApp && strings.Contains(g.Function, ":"):
		return invalid("a grant on an app names a function without the app, not as %q", g.Function)
	case onApp && g.Permission != api.PermissionExecute && len(g.Prefix) > 0: // it would also apply to the global indexes
		return invalid("a grant of %s on a part of an app must name its keyspace", g.Permission)
	case onApp && g.Permission == api.PermissionExecute && g.Function == "" && g.Argument == nil:
	case g.Permission == api.PermissionExecute:
		return checkFunction(g)
	case g.Permission == api.PermissionMonitor && !g.Equal(api.MonitorGrant(g.Function)):
		return invalid("a grant of monitor is on the cluster or on functions, not on a keyspace")
	case g.Permission == api.PermissionMonitor && g.Function == "":
	case g.Permission == api.PermissionMonitor:
		return checkFunction(g)
	case !slices.Contains([]api.Permission{api.PermissionRead, api.PermissionWrite, api.PermissionAdmin}, g.Permission):
		return invalid("the permission %q is not read, write, execute, monitor or admin", g.Permission)
	case g.Function != "" || g.Exact || g.Argument != nil:
		return invalid("only a grant of execute has a function, an exact span or an argument")
	}
	return nil
}

func checkFunction(g api.Grant) error {
	name, _ := namepattern.Cut(g.Function)
	switch {
	case g.Function == "":
		return invalid("a grant of execute needs the name of a function")
	case strings.HasPrefix(g.Function, udf.ReservedPrefix):
		return invalid("the built-in function %q returns records, so it needs read instead of %s", g.Function, g.Permission)
	case len(g.Argument) > maxArgument:
		return &api.LimitError{What: "size of a grant's argument", Limit: maxArgument, Got: int64(len(g.Argument))}
	case name == "" || strings.ContainsAny(name, "*"+api.AppMark): // a procedure can reach other keyspaces than that of the grant
		return invalid(`a grant names one function, or the beginning of their names followed by "*", as in "shop-*"`)
	case len(g.Function) > maxFunction:
		return &api.LimitError{What: "length of a function's name", Limit: maxFunction, Got: int64(len(g.Function))}
	}
	return nil
}

func invalid(format string, args ...any) error {
	return &api.InvalidArgumentError{Reason: fmt.Sprintf(format, args...)}
}
