package check

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/cluster"
)

// partition is a way to break the network.
type partition struct {
	what string
	// bad returns the state of the link from one node to another.
	bad func(from, to int) cluster.Link
	// lives says that the remaining nodes have a majority of every range, so they must continue to accept writes.
	lives bool
}

var severed = cluster.Link{Cut: true}

// when returns the link l if bad is true, else a good link.
func when(bad bool, l cluster.Link) cluster.Link {
	if bad {
		return l
	}
	return cluster.Link{}
}

// nextPartition chooses a partition. Half of them affect the node that leads most ranges.
func (n *Nemesis) nextPartition(ctx context.Context) partition {
	nodes := n.Cluster.Nodes()
	victim := n.Rand.IntN(len(nodes))
	if n.Rand.IntN(2) == 0 {
		if x, ok := n.busiest(ctx); ok {
			victim = x
		}
	}
	name := nodes[victim].Name()
	other := (victim + 1 + n.Rand.IntN(len(nodes)-1)) % len(nodes)
	switch n.Rand.IntN(10) {
	case 0, 1, 2, 3:
		return partition{"alone: " + name, func(from, to int) cluster.Link {
			return when(from == victim || to == victim, severed)
		}, true}
	case 4:
		return n.minority()
	case 5:
		return partition{"receives nothing: " + name, func(_, to int) cluster.Link { return when(to == victim, severed) }, false}
	case 6:
		return partition{"sends nothing: " + name, func(from, _ int) cluster.Link { return when(from == victim, severed) }, false}
	case 7:
		return partition{"cut: " + name + " and " + nodes[other].Name(), func(from, to int) cluster.Link {
			return when(from == victim && to == other || from == other && to == victim, severed)
		}, false}
	case 8:
		slow := cluster.Link{Delay: 5*time.Millisecond + n.UpTo(300*time.Millisecond)}
		return partition{fmt.Sprintf("slow by %s: %s", round(slow.Delay), name), func(from, to int) cluster.Link {
			return when(from == victim || to == victim, slow)
		}, false}
	default:
		lossy := cluster.Link{Loss: 0.3 + 0.6*n.Rand.Float64(), Delay: n.UpTo(20 * time.Millisecond)}
		return partition{fmt.Sprintf("gossip loses %.0f%%", 100*lossy.Loss), func(int, int) cluster.Link { return lossy }, false}
	}
}

// minority cuts off the largest minority of the nodes. These nodes can still reach each other.
func (n *Nemesis) minority() partition {
	nodes := n.Cluster.Nodes()
	off := make(map[int]bool)
	var which []*cluster.Node
	for _, i := range n.Rand.Perm(len(nodes))[:(len(nodes)-1)/2] {
		off[i] = true
		which = append(which, nodes[i])
	}
	return partition{"minority: " + names(which), func(from, to int) cluster.Link {
		return when(off[from] != off[to], severed)
	}, len(nodes) == copies} // with more nodes, a range may have the majority of its replicas in this minority
}

// PartitionOnce breaks the network between nodes and heals it. Clients can still reach every node, so a leaseholder
// that is cut off from its followers must not answer from its own data. Every other time, if the remaining nodes have a
// majority, the partition lasts until they have accepted writes on all ranges. Then a client with old routes, which
// asks the old leaseholders, reads the newest of these writes. With kill, a node is killed during the partition and
// restarted after it.
func (n *Nemesis) PartitionOnce(ctx context.Context, kill bool) error {
	p := n.nextPartition(ctx)
	i := n.begin(Partition)
	i.What = p.what
	stale, err := n.Load.newStaleClient(ctx)
	if err != nil {
		return err
	}
	defer stale.close()
	begun := time.Now()
	n.breakLinks(p)
	if kill {
		err = n.killDuring(ctx, &i)
	} else {
		err = n.during(ctx, p, &i, stale, begun)
	}
	n.Cluster.Links().Heal()
	i.Lasted = time.Since(begun)
	if err != nil {
		return err
	}
	if err := n.startDead(ctx); err != nil {
		return err
	}
	if err := n.AwaitWrites(ctx, time.Now()); err != nil {
		return err
	}
	if i.Writes == 0 {
		i.Writes = time.Since(begun)
	}
	n.Add(i)
	return nil
}

func (n *Nemesis) breakLinks(p partition) {
	for from := range n.Cluster.Nodes() {
		for to := range n.Cluster.Nodes() {
			if from != to {
				n.Cluster.Links().Set(from, to, p.bad(from, to))
			}
		}
	}
}

// killDuring kills a node at a random time during a partition. Then there may be no majority, so nothing is awaited.
func (n *Nemesis) killDuring(ctx context.Context, i *Incident) error {
	nodes := n.Cluster.Nodes()
	victim := nodes[n.Rand.IntN(len(nodes))]
	i.What += ", " + victim.Name() + " killed"
	passed := Sleep(ctx, n.UpTo(n.Pace.Paused/2))
	if err := victim.Kill(); err != nil {
		return err
	}
	if !passed || !Sleep(ctx, n.UpTo(n.Pace.Paused/2)) {
		return context.Cause(ctx)
	}
	return nil
}

// startDead starts the nodes that are not running.
func (n *Nemesis) startDead(ctx context.Context) error {
	dead := slices.DeleteFunc(slices.Clone(n.Cluster.Nodes()), (*cluster.Node).Running)
	return cluster.StartAll(ctx, dead...)
}

// during waits during a partition, and checks the old leaseholders if the remaining nodes can accept writes.
func (n *Nemesis) during(ctx context.Context, p partition, i *Incident, stale *staleClient, begun time.Time) error {
	if !p.lives || n.Rand.IntN(2) == 0 {
		if !Sleep(ctx, n.UpTo(n.Pace.Paused)) {
			return context.Cause(ctx)
		}
		return nil
	}
	// The clients read answers that the cut-off nodes sent before the partition. They are in the sockets for at most
	// this long.
	Sleep(ctx, pollEvery+n.Cluster.RTT())
	if err := n.AwaitWrites(ctx, time.Now()); err != nil {
		return errors.Join(err, errors.New("while the network was broken, "+p.what))
	}
	i.Writes = time.Since(begun)
	asking, cancel := context.WithTimeout(ctx, time.Second) // a read that is not answered by then waits for the network
	defer cancel()
	stale.readNewest(asking)()
	return nil
}
