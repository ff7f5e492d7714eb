package auth

import (
	"net"

	"github.com/locuskv/locus/internal/protocol/share"
)

// Claimant returns the owner of what the caller creates, and its class for shared limits. Without permissions, the owner
// is the name of the caller's certificate, or else its host. A nil caller is a node of the cluster.
func (c *Caller) Claimant() share.Claimant {
	if c == nil {
		return share.Cluster
	}
	return c.standing().claimant
}

func (c *Caller) claimantOf(s *standing) share.Claimant {
	if s.user != nil && s.policy != nil && s.policy.Enabled() {
		if s.user.Admin() {
			return share.Claimant{Owner: s.user.Name, Class: share.Admin}
		}
		return share.Claimant{Owner: s.user.Name}
	}
	name := c.nameIn(s.policy)
	if name == "" {
		name = c.shown.Address
		if host, _, err := net.SplitHostPort(name); err == nil {
			name = host
		}
	}
	return share.Claimant{Owner: share.Anonymous(name)}
}
