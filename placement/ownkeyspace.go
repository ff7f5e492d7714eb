package placement

import (
	"strings"

	"github.com/locuskv/locus/api/locuspb"
)

// ownPrefix begins the names of the cluster's own keyspaces. No user's keyspace can have such a name.
const ownPrefix = "~"

// IsOwn reports whether a keyspace of this name belongs to the cluster itself. Users neither see nor change it.
func IsOwn(name string) bool { return strings.HasPrefix(name, ownPrefix) }

// CreateOwn creates a keyspace of the cluster itself. done is called as by CreateKeyspace.
func (d *Driver) CreateOwn(req *locuspb.CreateKeyspaceRequest, done func(*locuspb.Keyspace, error)) {
	d.step(func(c *core) {
		if err := c.ready(); err != nil {
			c.effect(func() { done(nil, err) })
			return
		}
		c.createChecked(req, done)
	})
}

// userKeyspaces counts the keyspaces that users have.
func (d *core) userKeyspaces() uint64 { return uint64(len(d.cat.spaces) - len(d.cat.own)) }
