package auth

import (
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/internal/auth/audit"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

// delegationPrefix begins the token with which a frontend acts for a user, whose name follows in hexadecimal. It is no
// secret, because it counts only together with a node certificate (rule U12).
const delegationPrefix = "for:"

// monitoringSuffix ends a delegation for a token that is only for monitoring.
const monitoringSuffix = ":monitor"

// ErrCertificateExpired refuses a certificate that has expired since its connection was opened.
var ErrCertificateExpired = &api.AuthenticationError{Reason: "the client certificate has expired"}

// ErrNoPolicy says that the node cannot check permissions yet.
var ErrNoPolicy = &api.UnavailableError{Reason: "the node is waiting for the cluster's users and grants"}

// Credentials are what a caller has presented.
type Credentials struct {
	Token       string
	Certificate *x509.Certificate // verified, or nil
	Node        bool              // the certificate is a node's
	Insecure    bool              // the node runs without TLS
	Address     string
}

// Caller is whoever makes a call or holds a connection. Its permissions follow the current policy. It is safe for
// concurrent use.
type Caller struct {
	a         *Authority
	shown     Credentials // without the token
	hasToken  bool
	hash      api.TokenHash
	delegated bool
	frontend  bool   // also without TLS, where a delegation counts for nothing
	monitors  bool   // the delegation is for a token that is only for monitoring
	absent    bool   // only its work is here (WatchOwner)
	name      string // from the certificate or the delegation
	cached    atomic.Pointer[standing]
}

// standing is what a caller is under one policy.
type standing struct {
	policy  *policy.Policy
	user    *policy.User
	budget  *budget   // nil: no limits
	expires time.Time // of the credential; zero: never
	err     error

	claimant share.Claimant
}

// Authenticate identifies a caller. It returns the caller together with a refusal, so that the refusal can be audited.
func (a *Authority) Authenticate(shown Credentials) (*Caller, error) {
	c := &Caller{a: a, shown: shown}
	c.shown.Token = ""
	if cert := shown.Certificate; cert != nil && !strings.HasPrefix(cert.Subject.CommonName, policy.NodePrefix) {
		c.name = cert.Subject.CommonName
	}
	encoded, delegation := strings.CutPrefix(shown.Token, delegationPrefix)
	c.frontend = delegation && (shown.Node || shown.Insecure)
	encoded, c.monitors = strings.CutSuffix(encoded, monitoringSuffix)
	switch name, err := hex.DecodeString(encoded); {
	case delegation && shown.Node && err == nil:
		c.delegated, c.name = true, string(name)
	case shown.Token != "":
		c.hasToken, c.hash = true, api.HashToken(shown.Token)
	case shown.Node:
		c.name = policy.NodePrefix + c.name
	}
	_, err := c.User()
	return c, err
}

// User returns the caller's current permissions, or the reason why its credentials are not valid any more.
func (c *Caller) User() (*policy.User, error) {
	s, err := c.valid()
	return s.user, err
}

func (c *Caller) valid() (*standing, error) {
	s := c.standing()
	switch {
	case c.a.catchingUp.Load() && !c.IsNode():
		return s, ErrNoPolicy
	case s.err != nil:
		return s, s.err
	case s.expires.IsZero() || c.a.Now().Before(s.expires):
		return s, nil
	case c.hasToken:
		return s, &api.AuthenticationError{Reason: "the token expired at " + s.expires.UTC().Format(time.RFC3339)}
	}
	return s, ErrCertificateExpired
}

func (c *Caller) standing() *standing {
	p := c.a.current.Load()
	if s := c.cached.Load(); s != nil && s.policy == p {
		return s
	}
	s := c.resolve(p)
	s.claimant = c.claimantOf(s)
	if s.user != nil && s.user.Limits != (policy.Limits{}) {
		s.budget = c.a.budgetOf(s.user)
	}
	c.cached.Store(s)
	return s
}

// resolve finds the caller's user in a policy, which may be nil. It takes no lock.
//
// Rule U7: A node certificate is an administrator.
// A caller with a node certificate and no token has every permission, whatever the policy says, and even if the node
// has no policy.
//
// Without it: the only administrator's certificate expires, and nobody can change a grant.
//
// Tests: in internal/suites/permissions, TestNodeCertificateIsAdministrator.
func (c *Caller) resolve(p *policy.Policy) *standing {
	s := &standing{policy: p}
	refuse := func(format string, args ...any) *standing {
		s.err = &api.AuthenticationError{Reason: fmt.Sprintf(format, args...)}
		return s
	}
	switch {
	case c.absent && p != nil && !p.Enabled():
		s.user = policy.Unrestricted(c.name)
	case c.absent && p != nil && p.User(c.name) != nil:
		s.user = p.User(c.name)
	case c.absent:
		s.user = &policy.User{Name: c.name}
	case c.shown.Node && !c.hasToken && strings.HasPrefix(c.name, policy.NodePrefix): // rule U7
		s.user = policy.Unrestricted(c.name)
	case p == nil:
		s.err = ErrNoPolicy
	case !p.Enabled() && c.shown.Certificate == nil && !c.shown.Insecure:
		return refuse("a client certificate is required, because the cluster accepts tokens only after locus auth enable")
	case !p.Enabled():
		s.user = policy.Unrestricted(c.nameIn(p))
	case c.hasToken:
		t, ok := p.Token(c.hash)
		if !ok {
			return refuse("the token is not valid: it has been revoked, has expired, or belongs to another cluster")
		}
		s.user, s.expires = t.User, t.Expires
	case c.shown.Certificate == nil || c.delegated && c.name == "":
		return refuse("a token or a client certificate is required")
	case p.User(c.name) == nil:
		missing := strings.TrimPrefix((&api.UserNotFoundError{Name: c.name}).Error(), "locus: ")
		return refuse("%s (the administrator of a new cluster has the certificate of: locus cert create-client %s)",
			missing, policy.FirstAdmin)
	case c.delegated && c.monitors:
		s.user = p.User(c.name).Monitoring()
	case c.delegated:
		s.user = p.User(c.name)
	default:
		s.user, s.expires = p.User(c.name), c.shown.Certificate.NotAfter
	}
	return s
}

func (c *Caller) nameIn(p *policy.Policy) string {
	if c.hasToken && p != nil {
		if t, ok := p.Token(c.hash); ok {
			return t.User.Name
		}
	}
	return c.name
}

// Name is the name of the caller's user, even if no such user exists; empty if it is not known.
func (c *Caller) Name() string { return c.nameIn(c.a.current.Load()) }

// Credential describes what identifies the caller, without revealing a secret.
func (c *Caller) Credential() string {
	switch {
	case c.delegated:
		return "frontend"
	case c.hasToken:
		return "token " + c.hash.ID()
	case c.shown.Certificate != nil:
		return "certificate " + c.shown.Certificate.SerialNumber.Text(16)
	}
	return ""
}

// IsNode reports whether the caller acts with a node certificate, and for no user.
func (c *Caller) IsNode() bool { return c.shown.Node && !c.hasToken && !c.delegated }

// IsFrontend reports whether the caller is the client of a frontend, which passes on the requests of others.
func (c *Caller) IsFrontend() bool { return c.frontend }

// Delegation returns the token with which a frontend of this node gets the caller's permissions. Until permissions have
// been enabled, it is the same for all callers, and stops working then.
//
// Rule U12: A frontend acts as its user.
// A frontend authenticates its caller, and then uses a client that presents the node's certificate together with the
// user's name. Its requests therefore pass the same check as all others. The name counts only with a node certificate.
// A stream to the frontend's own node has no connection, but presents the same credentials.
//
// Without it: the frontend's certificate is an administrator (rule U7), and so is everybody with curl.
//
// Tests: TestU12DelegationNeedsANodeCertificate.
func (c *Caller) Delegation() string {
	s := c.standing()
	if s.err != nil || s.policy != nil && s.policy.FirstEnabled() == 0 {
		return delegationPrefix
	}
	token := delegationPrefix + hex.EncodeToString([]byte(s.user.Name))
	if s.user.MonitorsOnly() { // rule U21
		token += monitoringSuffix
	}
	return token
}

// RequireAdmin returns an error unless the caller administers the cluster.
func (c *Caller) RequireAdmin() error {
	u, err := c.User()
	if err == nil && !u.Admin() {
		err = &api.DeniedError{User: u.Name, Needs: api.ClusterAdmin()}
	}
	return err
}

// Record writes an event of the caller to the audit log, and returns when it is durable.
func (c *Caller) Record(e audit.Event) { c.a.Audit.Record(c.signed(e)) }

// Refused counts and audits an error if it refuses the caller's credentials or permissions. It never blocks. The
// refusals of a frontend's requests are left to the frontend, which knows the user's address.
func (c *Caller) Refused(action string, err error) {
	if !errors.Is(err, api.ErrPermission) || c.delegated || errors.As(err, new(*api.PermissionError)) {
		return
	}
	c.a.refused.Add(1)
	e := audit.Event{Action: action, Reason: strings.TrimPrefix(err.Error(), "locus: ")}
	if denied, ok := errors.AsType[*api.DeniedError](err); ok && denied.Needs.Permission != "" {
		needs := denied.Needs
		needs.Prefix = nil // it may be the key of a record
		e.Keyspace, e.Reason = needs.Keyspace, "needs "+needs.String()
	}
	c.a.Audit.RecordRefusal(c.signed(e))
}

func (c *Caller) signed(e audit.Event) audit.Event {
	e.User = c.Name()
	e.Credential = c.Credential()
	e.Address = c.shown.Address
	return e
}
