package sidebyside

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/internal/child"
)

// nodes is the number of nodes of each store: the fewest that tolerate the failure of one.
const nodes = 3

// store is the processes of one store.
type store struct {
	name  string
	pids  []int
	addrs []string
}

// usage returns the resource usage of all nodes together. It returns false if the system does not report it.
func (s *store) usage() (child.Usage, bool) { return child.UsageOf(s.pids...) }

// contestant is a store with a set of keys: etcd, or Locus with a given number of ranges.
type contestant struct {
	store  *store
	binary string
	ranges int // number of ranges of Locus; 0: etcd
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

// command returns a command line of the store's own load generator.
func (c *contestant) command(verb string, args []string) children.Spec {
	s := children.Spec{Name: c.name() + " " + verb, Path: c.binary}
	addr := "--addr=" + strings.Join(c.store.addrs, ",")
	if c.ranges == 0 {
		s.Args = slices.Concat([]string{verb, addr}, args)
		return s
	}
	s.Args = slices.Concat([]string{"bench", verb, addr, "--keyspace=" + c.keyspace(), "--output=json"}, args)
	if verb == "load" {
		s.Args = append(s.Args, "--ranges="+strconv.Itoa(c.ranges))
	}
	return s
}
