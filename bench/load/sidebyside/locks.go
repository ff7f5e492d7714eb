package sidebyside

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/lock"
)

// Locks configures a comparison of contended mutexes.
type Locks struct {
	// Locus, Helper, Parent, Rounds and Duration are as in Options.
	Locus, Helper, Parent string
	Rounds                int
	Duration              time.Duration
	// Clients is the number of contenders, each with its own client.
	Clients int
}

// Handovers is the result of one round, in handovers per second.
type Handovers struct {
	Locus float64 `json:"locus"`
	Etcd  float64 `json:"etcd"`
}

// Run starts three nodes of each store, and measures them alternately.
func (o Locks) Run(ctx context.Context) (rounds []Handovers, err error) {
	g, err := children.NewGroup(o.Parent, "locus-locks-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	if o.Helper == "" {
		if o.Helper, err = BuildHelper(ctx, g, io.Discard); err != nil {
			return nil, err
		}
	}
	c, err := cluster.Launch(ctx, cluster.Options{Binary: o.Locus, In: g.Dir(), Args: cluster.NoSplits()}, nodes, startWithin)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Remove()) }()
	servers, err := StartEtcd(ctx, g, o.Helper)
	if err != nil {
		return nil, err
	}
	args := []string{"lock", "--addr=" + strings.Join(servers.Addrs, ","), fmt.Sprint("--conns=", o.Clients), "--duration=" + o.Duration.String()}
	for range o.Rounds {
		var h Handovers
		if h.Locus, err = o.onLocus(ctx, c.Addrs()); err != nil {
			return nil, err
		}
		out, err := g.Run(ctx, children.Spec{Name: "etcd lock", Path: o.Helper, Args: args}, io.Discard)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(out, &h.Etcd); err != nil {
			return nil, fmt.Errorf("the report of etcd: %w", err)
		}
		rounds = append(rounds, h)
	}
	return rounds, nil
}

func (o Locks) onLocus(ctx context.Context, addrs []string) (float64, error) {
	var contenders []load.Locker
	for range o.Clients {
		db, err := client.Open(ctx, client.Options{Addrs: addrs})
		if err != nil {
			return 0, err
		}
		defer db.Close()
		m := lock.NewMutex(db.Keyspace("default"), "bench", lock.Options{})
		contenders = append(contenders, func(ctx context.Context) (func(context.Context) error, error) {
			lease, err := m.Lock(ctx)
			return lease.Unlock, err
		})
	}
	return load.Handovers(ctx, contenders, o.Duration)
}
