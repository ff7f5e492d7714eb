package sidebyside

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/child"
)

// nodes is the number of nodes of each store: the fewest that tolerate the failure of one.
const nodes = 3

// store is one of the stores that are compared.
type store struct {
	name string
	// flags connect the store's load generator to it.
	flags []string
	// usage returns the resource usage of all nodes together, or false if the system does not report it.
	usage func() (child.Usage, bool)
	// running returns an error if a node has ended.
	running func() error
	result  *Store
}

// newStore returns a store with one process for each node.
func newStore(name string, addrs []string, pids []int, running func() error, result *Store) *store {
	usage := func() (child.Usage, bool) { return child.UsageOf(pids...) }
	return &store{name, []string{"--addr=" + strings.Join(addrs, ",")}, usage, running, result}
}

// contestant is a store with a set of keys: a peer, or Locus with a given number of ranges.
type contestant struct {
	store  *store
	binary string
	ranges int // number of ranges of Locus; 0: a peer
}

func (c *contestant) name() string {
	switch c.ranges {
	case 0:
		return c.store.name
	case 1:
		return c.store.name + " (1 range)"
	}
	return fmt.Sprintf("%s (%d ranges)", c.store.name, c.ranges)
}

// keyspace returns the name of the keyspace with the keys in Locus.
func (c *contestant) keyspace() string { return "bench-" + strconv.Itoa(c.ranges) }

// checkRanges returns an error unless the leases add up to the number of ranges that the contestant's rows name. The
// nodes run with cluster.NoSplits, so this fails only if ranges split or merge for a reason that those flags miss.
func (c *contestant) checkRanges(leases map[client.StoreID]int) error {
	ranges := 0
	for _, n := range leases {
		ranges += n
	}
	if ranges != c.ranges {
		return fmt.Errorf("the rates of %s are invalid, because it has %d ranges at the end", c.name(), ranges)
	}
	return nil
}

// command returns a command line of the store's own load generator.
func (c *contestant) command(verb string, args []string) children.Spec {
	s := children.Spec{Name: c.name() + " " + verb, Path: c.binary}
	if c.ranges == 0 {
		s.Args = slices.Concat([]string{verb}, c.store.flags, args)
		return s
	}
	s.Args = slices.Concat([]string{"bench", verb, "--keyspace=" + c.keyspace(), "--output=json"}, c.store.flags, args)
	if verb == "load" {
		s.Args = append(s.Args, "--ranges="+strconv.Itoa(c.ranges))
	}
	return s
}
