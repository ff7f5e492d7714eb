// Package policy is the model of users, tokens and grants: how operations change it (Apply), and which keys a user may
// access (User). It does no I/O, and knows nothing about requests.
package policy

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
)

// Policy is one revision of a cluster's users, indexed for checks. It is immutable.
type Policy struct {
	message *authpb.Policy
	encoded []byte
	users   map[string]*User
	tokens  map[api.TokenHash]Token
}

// Token is a token of a user.
type Token struct {
	User    *User
	Expires time.Time // zero: never
	// Public describes the token to its creator.
	Public *authpb.Token
}

// FirstAdmin is the user who administers a new cluster with TLS.
const FirstAdmin = "root"

// First returns the stored form of the policy with which a cluster with TLS begins. Its revision is the earliest
// timestamp, because no request is older than these permissions (rule U13).
func First(nodeName string) ([]byte, error) {
	admin := &authpb.User{Name: FirstAdmin, Grants: []*locuspb.Grant{api.GrantToProto(api.ClusterAdmin())}}
	return proto.Marshal(&authpb.Policy{
		Revision: 1, Enabled: true, FirstEnabled: 1, Users: []*authpb.User{admin}, NodeName: nodeName,
		Removed: new(authpb.RemovedUsers),
	})
}

// Decode reads the stored form of a policy, and keeps b. No bytes are a policy without users, which is not enforced.
func Decode(b []byte) (*Policy, error) {
	m := new(authpb.Policy)
	if err := proto.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("decoding the users and grants: %w", err)
	}
	p := &Policy{message: m, encoded: b, users: make(map[string]*User), tokens: make(map[api.TokenHash]Token)}
	for _, user := range m.Users {
		u := newUser(user)
		u.Revision = m.Revision
		p.users[u.Name] = u
		for _, t := range user.Tokens {
			if len(t.Hash) != len(api.TokenHash{}) {
				return nil, fmt.Errorf("decoding the users and grants: a token of user %q has a hash of %d bytes", u.Name, len(t.Hash))
			}
			token := Token{User: u, Public: publicToken(t)}
			if t.Monitor {
				token.User = u.Monitoring()
			}
			if t.ExpiresMs != 0 {
				token.Expires = time.UnixMilli(t.ExpiresMs)
			}
			p.tokens[api.TokenHash(t.Hash)] = token
		}
	}
	return p, nil
}

// Encoded returns the stored form, which the caller must not change.
func (p *Policy) Encoded() []byte { return p.encoded }

// Revision is a timestamp that rises with each change; 0 if there was none.
func (p *Policy) Revision() uint64 { return p.message.Revision }

// Enabled reports whether permissions are enforced.
func (p *Policy) Enabled() bool { return p.message.Enabled }

// FirstEnabled is the revision that first enforced permissions; 0 if none has.
func (p *Policy) FirstEnabled() uint64 { return p.message.FirstEnabled }

// CheckNode returns an error unless a node with this --tls-node-name would tell nodes from users as the others do (rule U6).
func (p *Policy) CheckNode(name string) error {
	if p.Enabled() && name != p.message.NodeName {
		return fmt.Errorf("the cluster enforces permissions, so every node needs TLS and --tls-node-name %s", p.message.NodeName)
	}
	return nil
}

// User returns a user, or nil.
func (p *Policy) User(name string) *User { return p.users[name] }

// Token returns the token with a hash, even if it has expired.
func (p *Policy) Token(hash api.TokenHash) (Token, bool) {
	t, ok := p.tokens[hash]
	return t, ok
}

// Public returns a copy for administrators, in which tokens have ids instead of hashes, and expired ones are left out.
func (p *Policy) Public(now time.Time) *authpb.Policy {
	m := proto.CloneOf(p.message)
	m.Requests = nil
	dropExpired(m, now)
	for _, u := range m.Users {
		for i, t := range u.Tokens {
			u.Tokens[i] = publicToken(t)
		}
	}
	return m
}

func publicToken(t *authpb.Token) *authpb.Token {
	return &authpb.Token{Id: api.TokenHash(t.Hash).ID(), CreatedMs: t.CreatedMs, ExpiresMs: t.ExpiresMs, Monitor: t.Monitor}
}
