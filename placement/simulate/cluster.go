// Package simulate plays the real planner (placement.Plan) on a model of a cluster, until it has nothing left to do. So it
// answers what would move if nodes were added or lost, how long that takes, and which rules can't be kept.
//
// The model has disks that fill, and links: a store sends and receives copies at a fixed rate, which its copies share. Every
// other step takes a fixed time. Ranges don't grow or split, no message is lost, and no range waits with the removal of a
// replica for the sake of its history (rule C9), which takes up to ten minutes in a real cluster. The tests of package
// placement have all of that, on a few stores.
//
// Start reading at Run.
package simulate

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
)

// Cluster is the state from which a simulation begins. It can be saved as JSON.
type Cluster struct {
	Stores []Store `json:"stores"`
	Ranges []Range `json:"ranges"`
}

// Store is one node.
type Store struct {
	ID       ids.StoreID `json:"id"`
	Region   string      `json:"region,omitempty"`
	Zone     string      `json:"zone,omitempty"`
	Dead     bool        `json:"dead,omitempty"`
	Draining bool        `json:"draining,omitempty"`
	Leaving  bool        `json:"leaving,omitempty"`
	// Capacity and Available are bytes of its disk. A capacity of 0 is a disk without a limit.
	Capacity  uint64 `json:"capacity_bytes,omitempty"`
	Available uint64 `json:"available_bytes,omitempty"`
	// Full says that its disk is nearly full by the node's own limit, and stays so.
	Full bool `json:"full,omitempty"`
}

// Range is one range, with the rules of its keyspace.
type Range struct {
	ID     ids.RangeID   `json:"id"`
	Bytes  uint64        `json:"bytes"`
	Work   time.Duration `json:"work_nanoseconds,omitempty"` // CPU time that it needs in a second
	Voters []ids.StoreID `json:"voters"`
	Leader ids.StoreID   `json:"leaseholder,omitempty"`

	// Replicas is the number of voters that it should have. 0 is for the ranges that nobody can alter: they have three,
	// or as many as stores stay, and the system range has five on five stores.
	Replicas    int      `json:"replicas,omitempty"`
	Zones       []string `json:"zones,omitempty"`
	LeaseZone   string   `json:"lease_zone,omitempty"`
	Regions     []string `json:"regions,omitempty"`
	LeaseRegion string   `json:"lease_region,omitempty"`
	Strict      bool     `json:"strict,omitempty"`
	// MergesWith is its right neighbour, if both are cold and their keyspace allows them to merge.
	MergesWith ids.RangeID `json:"merges_with,omitempty"`
}

// Bounds of a Cluster, which keep a simulation short and its sums from overflowing.
const (
	maxStores   = 10_000
	maxReplicas = 16
	maxBytes    = 1 << 40
)

// Validate returns an error if the cluster contradicts itself, or is too large.
func (c *Cluster) Validate() error {
	if len(c.Stores) == 0 || len(c.Stores) > maxStores {
		return fmt.Errorf("a cluster has 1 to %d stores, not %d", maxStores, len(c.Stores))
	}
	stores, ranges := map[ids.StoreID]bool{}, map[ids.RangeID]bool{}
	for _, s := range c.Stores {
		if s.ID == 0 || stores[s.ID] {
			return fmt.Errorf("store id %d is 0, or is there twice", s.ID)
		}
		if err := cmp.Or(checkNames(keys.CheckZone, s.Zone), checkNames(keys.CheckRegion, s.Region)); err != nil {
			return fmt.Errorf("store %d: %w", s.ID, err)
		}
		stores[s.ID] = true
	}
	for _, r := range c.Ranges {
		distinct := slices.Compact(slices.Sorted(slices.Values(r.Voters)))
		switch {
		case r.ID == 0 || ranges[r.ID]:
			return fmt.Errorf("range id %d is 0, or is there twice", r.ID)
		case len(distinct) == 0 || len(distinct) != len(r.Voters) || slices.ContainsFunc(distinct, func(id ids.StoreID) bool { return !stores[id] }):
			return fmt.Errorf("the voters of range %d are not different stores of the cluster", r.ID)
		case r.Leader != 0 && !slices.Contains(r.Voters, r.Leader):
			return fmt.Errorf("the leaseholder of range %d is none of its voters", r.ID)
		case r.Replicas < 0 || max(r.Replicas, len(r.Voters)) > maxReplicas || r.Bytes > maxBytes || r.Work < 0 || r.Work > time.Hour:
			return fmt.Errorf("the replicas, bytes or work of range %d are negative, or far too many", r.ID)
		}
		zones, regions := append([]string{r.LeaseZone}, r.Zones...), append([]string{r.LeaseRegion}, r.Regions...)
		if err := cmp.Or(checkNames(keys.CheckZone, zones...), checkNames(keys.CheckRegion, regions...)); err != nil {
			return fmt.Errorf("range %d: %w", r.ID, err)
		}
		ranges[r.ID] = true
	}
	for i, r := range c.Ranges {
		if r.MergesWith != 0 && (i+1 == len(c.Ranges) || c.Ranges[i+1].ID != r.MergesWith) {
			return fmt.Errorf("range %d can only merge with the next range in the list", r.ID)
		}
	}
	return nil
}

// checkNames checks the names that are not empty.
func checkNames(check func(string) error, names ...string) error {
	for _, name := range names {
		if err := check(name); name != "" && err != nil {
			return err
		}
	}
	return nil
}

// Add adds empty stores, whose disks are as large as the largest one. Without a zone, each goes to the zone with the fewest
// stores that are up.
func (c *Cluster) Add(n int, zone string) error { return c.AddInRegion(n, "", zone) }

// AddInRegion is Add for the zones of one region, which may be new. An empty region stands for all.
func (c *Cluster) AddInRegion(n int, region, zone string) error {
	if n < 0 || len(c.Stores)+n > maxStores {
		return fmt.Errorf("a cluster has 1 to %d stores", maxStores)
	}
	add, inZone := Store{Region: region, Zone: zone}, map[locality.Place]int{}
	var zones []locality.Place
	for _, s := range c.Stores {
		add.ID, add.Capacity = max(add.ID, s.ID), max(add.Capacity, s.Capacity)
		if at := s.place(); at != (locality.Place{}) && add.place().Contains(at) && !s.Dead && !s.Leaving {
			inZone[at]++
			if inZone[at] == 1 {
				zones = append(zones, at)
			}
		}
	}
	for range n {
		if len(zones) > 0 {
			at := slices.MinFunc(zones, func(a, b locality.Place) int { return inZone[a] - inZone[b] })
			add.Region, add.Zone = at.Region, at.Zone
			inZone[at]++
		}
		add.ID, add.Available = add.ID+1, add.Capacity
		c.Stores = append(c.Stores, add)
	}
	return nil
}

func (s *Store) place() locality.Place { return locality.Place{Region: s.Region, Zone: s.Zone} }

// Store returns the store with an id, for the caller to change.
func (c *Cluster) Store(id ids.StoreID) (*Store, error) {
	if i := slices.IndexFunc(c.Stores, func(s Store) bool { return s.ID == id }); i >= 0 {
		return &c.Stores[i], nil
	}
	return nil, fmt.Errorf("there is no store %d", id)
}

// StopZone makes all stores of a zone dead.
func (c *Cluster) StopZone(zone string) error {
	return c.stop("zone", zone, locality.Place{Zone: zone})
}

// StopRegion makes all stores of a region dead.
func (c *Cluster) StopRegion(region string) error {
	return c.stop("region", region, locality.Place{Region: region})
}

func (c *Cluster) stop(level, name string, lost locality.Place) error {
	if name == "" {
		return fmt.Errorf("the name of the %s is empty", level)
	}
	err := fmt.Errorf("no store is in %s %q", level, name)
	for i := range c.Stores {
		if s := &c.Stores[i]; lost.Contains(s.place()) {
			s.Dead, err = true, nil
		}
	}
	return err
}
