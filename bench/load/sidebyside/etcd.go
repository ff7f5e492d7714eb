package sidebyside

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/parallel"
)

// startWithin bounds the start of the servers. It takes far less, even on a busy machine.
const startWithin = 90 * time.Second

// Etcd is three servers of etcd. They end with their group.
type Etcd struct {
	Version string
	Addrs   []string
	pids    []int
	procs   []*child.Process
}

// StartEtcd starts the servers from a built helper (BuildHelper), and waits until they serve. They wait for each
// other, so all are started at once.
func StartEtcd(ctx context.Context, g *children.Group, helper string) (*Etcd, error) {
	direct := cluster.NewLinks(0)
	defer direct.Close()
	return startEtcd(ctx, g, helper, direct)
}

// startEtcd is StartEtcd for servers that clients and other servers reach through links.
func startEtcd(ctx context.Context, g *children.Group, helper string, links *cluster.Links) (*Etcd, error) {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	addrs, err := child.FreeAddresses(2 * nodes)
	if err != nil {
		return nil, err
	}
	fronts := make([]string, len(addrs))
	for i, addr := range addrs {
		if fronts[i], err = links.Front(addr); err != nil {
			return nil, err
		}
	}
	var members []string
	for i := range nodes {
		members = append(members, fmt.Sprintf("etcd%d=%s", i+1, fronts[nodes+i]))
	}
	var procs [nodes]*child.Process
	var ready [nodes]struct{ Version string }
	err = parallel.All(nodes, func(i int) (err error) {
		name := fmt.Sprintf("etcd%d", i+1)
		spec := children.Spec{Name: name, Path: helper, Args: []string{
			"serve", "--name", name, "--data", filepath.Join(g.Dir(), name),
			"--listen", addrs[i], "--peer-listen", addrs[nodes+i], "--cluster", strings.Join(members, ","),
		}}
		procs[i], err = g.Start(ctx, spec, &ready[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	e := &Etcd{Version: ready[0].Version, Addrs: fronts[:nodes], procs: procs[:]}
	for _, p := range procs {
		e.pids = append(e.pids, p.PID())
	}
	return e, nil
}

// running returns an error if a server has ended.
func (e *Etcd) running() error {
	for _, p := range e.procs {
		if !p.Running() {
			return fmt.Errorf("%s has ended: %s", p.Name(), p.LastLogLine())
		}
	}
	return nil
}

// CPU returns the CPU time that the servers have used; 0 if the system does not report it.
func (e *Etcd) CPU() time.Duration {
	u, _ := child.UsageOf(e.pids...)
	return u.CPU
}
