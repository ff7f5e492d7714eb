package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/authpb"
)

type (
	// Grant is a permission on the keys of a keyspace that begin with a prefix.
	//
	//	Permission Permission
	//	Keyspace string // a name, a pattern such as "shop-*", or AllKeyspaces
	//	Prefix []byte   // empty: all keys
	//	Function string // for PermissionExecute and PermissionMonitor: a name or a pattern
	//	Exact bool      // for PermissionExecute: a run must cover all keys with the prefix, not a part of them
	//	Argument []byte // for PermissionExecute: the only argument that is allowed; nil: any
	//	Unconfined bool // for PermissionExecute: a call that begins within the prefix may reach all that its function declares
	Grant = api.Grant
	// Permission is what a Grant allows.
	Permission = api.Permission
)

// The permissions. None implies another, except that PermissionAdmin includes PermissionRead and PermissionWrite. On
// AllKeyspaces it includes everything, also managing users, functions and nodes.
const (
	PermissionRead    = api.PermissionRead
	PermissionWrite   = api.PermissionWrite
	PermissionExecute = api.PermissionExecute
	PermissionAdmin   = api.PermissionAdmin
	// PermissionMonitor shows statistics and activity, but no data. With a Grant.Function it shows that function's
	// statistics, and the logs of its calls on records that the user may read. Its Grant.Keyspace is AllKeyspaces.
	PermissionMonitor = api.PermissionMonitor
)

// AllKeyspaces is the Grant.Keyspace that stands for every keyspace, present and future.
const AllKeyspaces = api.AllKeyspaces

// AppGrant returns a grant on both keyspaces of the apps with a name, or a pattern such as "shop-*". PermissionAdmin includes
// deploying and calling. PermissionExecute allows all functions but the internal ones. It can be narrowed by a Function, named
// without the app, and by a packed partition as its Prefix. Such grants need cluster version 18.
func AppGrant(p Permission, app string) Grant { return api.AppGrant(p, app) }

// User is a person, a service or a team. A client certificate belongs to the user whose name is its common name.
type User struct {
	Name   string
	Grants []Grant
	Tokens []TokenInfo // those that have not expired
	Limits UserLimits
}

// TokenInfo describes a token without revealing it.
type TokenInfo struct {
	ID      string
	Created time.Time
	Expires time.Time // zero: never
	Monitor bool      // it is only for monitoring
}

// UserLimits bound what a user may consume on each node. 0 means no limit.
type UserLimits struct {
	RequestsPerSecond uint64
	FuelPerSecond     uint64 // instructions of WebAssembly functions
}

// AuthChange is the outcome of a change of users, tokens or grants. Every node enforces the change, except those in
// Pending: they did not confirm it in time, and apply it when they next reach the placement driver.
type AuthChange struct{ Pending []StoreID }

// AuthPolicy has all users, and says whether their permissions are enforced.
type AuthPolicy struct {
	Enabled bool
	Users   []User // sorted by name
	// Removed has the names of all users that were ever removed, unless RemovedUnknown is set. That is so if the cluster
	// was created before version 22 or without TLS, or has removed more than 1,000 users.
	Removed        []string
	RemovedUnknown bool
}

// Identity says who a client is to the cluster.
type Identity struct {
	Enabled    bool // permissions are enforced
	User       User // without tokens; the name is empty if the client has no credentials
	Credential string
}

// Auth manages the users, tokens and grants of a cluster. All methods but WhoAmI need PermissionAdmin on AllKeyspaces.
// Each change is atomic, and takes effect once.
type Auth struct {
	db       *DB
	prepares bool
}

// Auth returns the methods for users, tokens and grants. It does no I/O.
func (db *DB) Auth() Auth { return Auth{db: db} }

// Preparing returns an Auth whose changes prepare a later Enable. Without it, a cluster whose permissions are off refuses
// grants, revocations, limits and the removal of users with *InvalidArgumentError, because it would not enforce them.
func (a Auth) Preparing() Auth { return Auth{db: a.db, prepares: true} }

// Enable starts enforcing permissions, and makes admin an administrator of the cluster. It creates that user if necessary.
// Every node must be up, and run with TLS. A new cluster with TLS enforces permissions from its start.
func (a Auth) Enable(ctx context.Context, admin string) (AuthChange, error) {
	return a.change(ctx, &authpb.Operation{User: admin, Kind: &authpb.Operation_Enable{Enable: &authpb.Enable{}}})
}

// Disable stops enforcing permissions, so every client certificate allows everything. Users and grants are kept.
func (a Auth) Disable(ctx context.Context) (AuthChange, error) {
	return a.change(ctx, &authpb.Operation{Kind: &authpb.Operation_Disable{Disable: &authpb.Disable{}}})
}

// CreateUser creates a user with some grants, or returns *UserExistsError.
func (a Auth) CreateUser(ctx context.Context, name string, grants ...Grant) (AuthChange, error) {
	create := &authpb.Operation{User: name, Kind: &authpb.Operation_CreateUser{CreateUser: &authpb.CreateUser{}}}
	return a.change(ctx, append([]*authpb.Operation{create}, grantOperations(name, grants)...)...)
}

// MergeUsers creates the users that don't exist, adds their grants, and sets their limits. It ignores their tokens.
func (a Auth) MergeUsers(ctx context.Context, users []User) (AuthChange, error) {
	var ops []*authpb.Operation
	for _, u := range users {
		ops = append(ops, &authpb.Operation{User: u.Name, Kind: &authpb.Operation_CreateUser{CreateUser: &authpb.CreateUser{IfMissing: true}}})
		ops = append(append(ops, grantOperations(u.Name, u.Grants)...), limitsOperation(u.Name, u.Limits))
	}
	return a.change(ctx, ops...)
}

// RemoveUser removes a user with its grants and tokens, and ends its streams. Its jobs pause.
func (a Auth) RemoveUser(ctx context.Context, name string) (AuthChange, error) {
	return a.change(ctx, &authpb.Operation{User: name, Kind: &authpb.Operation_RemoveUser{RemoveUser: &authpb.RemoveUser{}}})
}

// Grant adds grants to a user. The keyspaces and functions that they name need not exist yet.
func (a Auth) Grant(ctx context.Context, user string, grants ...Grant) (AuthChange, error) {
	return a.change(ctx, grantOperations(user, grants)...)
}

// Revoke removes a grant, and ends the watches and runs that relied on it. If the user does not have exactly this grant,
// the error is an *InvalidArgumentError.
func (a Auth) Revoke(ctx context.Context, user string, g Grant) (AuthChange, error) {
	return a.change(ctx, &authpb.Operation{User: user, Kind: &authpb.Operation_Revoke{Revoke: api.GrantToProto(g)}})
}

// SetLimits replaces the limits of a user. Requests above them get a *RateLimitError.
func (a Auth) SetLimits(ctx context.Context, user string, l UserLimits) (AuthChange, error) {
	return a.change(ctx, limitsOperation(user, l))
}

// CreatedToken is a new token. The cluster keeps only its hash, so Secret can't be shown again.
type CreatedToken struct {
	Secret string // for Options.Token
	TokenInfo
	AuthChange
}

// CreateToken creates a token that expires after ttl, or never if that is 0.
func (a Auth) CreateToken(ctx context.Context, user string, ttl time.Duration) (CreatedToken, error) {
	create := new(authpb.CreateToken)
	return a.createToken(ctx, &authpb.Operation{User: user, Kind: &authpb.Operation_CreateToken{CreateToken: create}}, create, ttl)
}

// CreateMonitorToken is CreateToken for a token that can monitor what its user can, but reads no records or logs and
// changes nothing. It needs cluster version 13.
func (a Auth) CreateMonitorToken(ctx context.Context, user string, ttl time.Duration) (CreatedToken, error) {
	create := new(authpb.CreateToken)
	return a.createToken(ctx, &authpb.Operation{User: user, Kind: &authpb.Operation_CreateMonitorToken{CreateMonitorToken: create}}, create, ttl)
}

// createToken fills in create, which is a part of op, and applies op.
func (a Auth) createToken(ctx context.Context, op *authpb.Operation, create *authpb.CreateToken, ttl time.Duration) (CreatedToken, error) {
	if ttl < 0 {
		return CreatedToken{}, &InvalidArgumentError{Reason: "the time to live of a token is negative"}
	}
	secret := api.NewToken()
	hash := api.HashToken(secret)
	create.Hash, create.TtlMs = hash[:], max(ttl.Milliseconds(), min(int64(ttl), 1))
	resp, err := a.apply(ctx, op)
	if err != nil {
		return CreatedToken{}, err
	}
	t := CreatedToken{Secret: secret, TokenInfo: TokenInfo{ID: hash.ID()}, AuthChange: authChangeOf(resp)}
	if len(resp.Tokens) > 0 { // unless it was revoked before a retry
		t.TokenInfo = tokenInfoOf(resp.Tokens[0])
	}
	return t, nil
}

// RevokeToken removes the token with a TokenInfo.ID, and ends the streams that use it.
func (a Auth) RevokeToken(ctx context.Context, id string) (AuthChange, error) {
	return a.change(ctx, &authpb.Operation{Kind: &authpb.Operation_RevokeToken{RevokeToken: id}})
}

// Policy returns all users. It includes every change that was acknowledged before the call.
func (a Auth) Policy(ctx context.Context) (AuthPolicy, error) {
	resp, err := callNew(ctx, a.db, "users", func(ctx context.Context, c service) (*authpb.GetPolicyResponse, error) {
		return c.GetPolicy(ctx, &authpb.GetPolicyRequest{})
	})
	p := AuthPolicy{Enabled: resp.GetPolicy().GetEnabled()}
	p.Users = convert(resp.GetPolicy().GetUsers(), userOf)
	p.Removed = resp.GetPolicy().GetRemoved().GetNames()
	p.RemovedUnknown = resp.GetPolicy().GetRemoved() == nil && resp.GetPolicy().GetRevision() != 0
	return p, err
}

// WhoAmI returns the client's own user, with its grants and limits.
func (a Auth) WhoAmI(ctx context.Context) (Identity, error) {
	resp, err := callNew(ctx, a.db, "users", func(ctx context.Context, c service) (*authpb.WhoAmIResponse, error) {
		return c.WhoAmI(ctx, &authpb.WhoAmIRequest{})
	})
	return Identity{Enabled: resp.GetEnabled(), User: userOf(resp.GetUser()), Credential: resp.GetCredential()}, err
}

func (a Auth) change(ctx context.Context, ops ...*authpb.Operation) (AuthChange, error) {
	resp, err := a.apply(ctx, ops...)
	return authChangeOf(resp), err
}

func (a Auth) apply(ctx context.Context, ops ...*authpb.Operation) (*authpb.ChangeResponse, error) {
	req := &authpb.ChangeRequest{Id: rand.Uint64() | 1, Operations: ops, Prepares: a.prepares}
	unknown := false // whether an attempt may have taken effect
	resp, err := callNew(ctx, a.db, "users", func(ctx context.Context, c service) (*authpb.ChangeResponse, error) {
		resp, err := c.Change(ctx, req)
		unknown = unknown || err != nil && retryable(api.FromStatus(err)) && unknownOutcome(api.FromStatus(err))
		return resp, err
	})
	if err != nil && unknown && (retryable(err) || api.CodeOf(err) == api.CodePermission) {
		err = &AmbiguousError{Cause: err}
	}
	return resp, err
}

func grantOperations(user string, grants []Grant) (ops []*authpb.Operation) {
	for _, g := range grants {
		ops = append(ops, &authpb.Operation{User: user, Kind: &authpb.Operation_Grant{Grant: api.GrantToProto(g)}})
	}
	return ops
}

func limitsOperation(user string, l UserLimits) *authpb.Operation {
	limits := &authpb.Limits{RequestsPerSecond: l.RequestsPerSecond, FuelPerSecond: l.FuelPerSecond}
	return &authpb.Operation{User: user, Kind: &authpb.Operation_SetLimits{SetLimits: limits}}
}

func authChangeOf(resp *authpb.ChangeResponse) (c AuthChange) {
	for _, store := range resp.GetPending() {
		c.Pending = append(c.Pending, StoreID(store))
	}
	return c
}

func userOf(m *authpb.User) User {
	u := User{Name: m.GetName(), Limits: UserLimits{m.GetLimits().GetRequestsPerSecond(), m.GetLimits().GetFuelPerSecond()}}
	for _, g := range m.GetGrants() {
		u.Grants = append(u.Grants, api.GrantFromProto(g))
	}
	u.Tokens = convert(m.GetTokens(), tokenInfoOf)
	return u
}

func tokenInfoOf(m *authpb.Token) TokenInfo {
	t := TokenInfo{ID: m.Id, Created: time.UnixMilli(m.CreatedMs), Monitor: m.Monitor}
	if m.ExpiresMs != 0 {
		t.Expires = time.UnixMilli(m.ExpiresMs)
	}
	return t
}
