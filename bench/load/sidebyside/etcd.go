package sidebyside

import (
	"context"
	"time"

	"github.com/locuskv/locus/bench/load/children"
)

// Etcd is three servers of etcd, for comparisons other than that of Run. They end with their group.
type Etcd struct {
	Version string
	Addrs   []string
	store   *store
}

// StartEtcd starts the servers from a built helper (BuildHelper), and waits until they serve.
func StartEtcd(ctx context.Context, g *children.Group, helper string) (*Etcd, error) {
	s, err := startEtcd(ctx, g, helper)
	if err != nil {
		return nil, err
	}
	return &Etcd{Version: s.version, Addrs: s.addrs, store: s}, nil
}

// CPU returns the CPU time that the servers have used; 0 if the system does not report it.
func (e *Etcd) CPU() time.Duration {
	u, _ := e.store.usage()
	return u.CPU
}
