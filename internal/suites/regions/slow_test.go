//go:build integration

package regions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/locustest"
)

// slowTrial is a cluster in which one node, the victim, becomes slow.
type slowTrial struct {
	*locustest.Cluster
	t      *testing.T
	ks     *client.Keyspace
	keys   []string // one of each range
	victim *locustest.Node
}

// newSlowTrial creates ranges, and chooses a victim that leads some. onDriver says whether it runs the placement driver.
func newSlowTrial(t *testing.T, c *locustest.Cluster, ranges int, onDriver bool) *slowTrial {
	s := &slowTrial{Cluster: c, t: t}
	for i := range ranges {
		s.keys = append(s.keys, fmt.Sprintf("k%04d", i))
	}
	s.ks = c.Keyspace(t, s.keys[1:]...)
	for _, key := range s.keys {
		must(t, s.put(t.Context(), []byte(key)))
	}
	time.Sleep(12 * time.Second) // for the leases to spread
	status, err := c.DB.Status(t.Context())
	must(t, err)
	for i, addr := range c.Addrs() {
		s.victim = c.Nodes[i]
		if (addr == status.DriverAddress) == onDriver && len(s.ledKeys()) > 0 {
			return s
		}
	}
	t.Fatal("no suitable node leads a range")
	return nil
}

func (s *slowTrial) put(ctx context.Context, key []byte) error {
	_, err := s.ks.Put(ctx, key, []byte(`{"n":1}`))
	return err
}

func (s *slowTrial) ledKeys() (keys []string) {
	ranges, err := s.ks.Ranges(s.t.Context())
	must(s.t, err)
	for i, r := range ranges {
		if r.Leaseholder == client.StoreID(s.victim.StoreID()) {
			keys = append(keys, s.keys[i])
		}
	}
	return keys
}

// slowDown raises the delay in steps, because a sudden silence of an election timeout would already end the victim's leases.
func (s *slowTrial) slowDown(by time.Duration) {
	for step := range time.Duration(5) {
		s.delay(by * (step + 1) / 5)
		time.Sleep(time.Second)
	}
}

// delay adds to the round trips of all the victim's links. Clients would avoid a node that takes a second to answer them.
func (s *slowTrial) delay(more time.Duration) {
	s.ClientLink(s.victim).Delay(time.Millisecond + min(more, 800*time.Millisecond)/2)
	for _, n := range s.Nodes {
		if n.Options.Region != s.victim.Options.Region {
			s.Link(s.victim, n).Delay((roundTrip + more) / 2)
		} else if n != s.victim {
			s.Link(s.victim, n).Delay(time.Millisecond + more/2)
		}
	}
}

// write keeps entries of one of the victim's ranges in flight, until stop is called.
func (s *slowTrial) write() (stop func()) {
	key := []byte(s.ledKeys()[0])
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for range retry.Ticks(ctx, 300*time.Millisecond) {
			wg.Go(func() { _ = s.put(ctx, key) }) // it may time out while the victim leads
		}
	})
	return func() { cancel(); wg.Wait() }
}

// percentiles returns the 95th percentile of each kind of request.
func (s *slowTrial) percentiles() map[string]time.Duration {
	ctx, out := s.t.Context(), map[string]time.Duration{}
	for name, request := range map[string]func(key []byte) error{
		"put": func(key []byte) error { return s.put(ctx, key) },
		"get": func(key []byte) error { _, err := s.ks.Get(ctx, key); return err },
		"stale scan": func(key []byte) error {
			return s.scan(s.ks.Prefix(key), client.MaxStaleness(time.Minute))
		},
		"scan":  func([]byte) error { return s.scan(s.ks.All()) },
		"query": func([]byte) error { _, err := s.DB.Query(ctx, s.ks.All(), client.Query{}); return err },
	} {
		took := make([]time.Duration, 40)
		// The first round wakes the ranges, and finds their leaseholders. It can outlast the leases that it has begun, so
		// the second one renews those.
		warmUp := 2 * len(s.keys)
		for i := -warmUp; i < len(took); i++ {
			began := time.Now()
			must(s.t, request([]byte(s.keys[(i+warmUp)%len(s.keys)])))
			took[max(i, 0)] = time.Since(began)
		}
		slices.Sort(took)
		out[name] = took[len(took)*95/100-1]
	}
	return out
}

func (s *slowTrial) scan(span client.Span, opts ...client.ReadOption) error {
	for _, err := range s.ks.Scan(s.t.Context(), span, opts...) {
		if err != nil {
			return err
		}
	}
	return nil
}

// is returns a check that the victim is slow for a reason and leads nothing or, without a reason, that it leads ranges.
func (s *slowTrial) is(reason string) func() error {
	return func() error {
		nodes, err := s.DB.Nodes(s.t.Context())
		if err != nil {
			return err
		}
		for _, n := range nodes {
			if n.Store != client.StoreID(s.victim.StoreID()) && n.Slow != "" {
				s.t.Fatalf("s%d is not the victim, but %s", n.Store, n.Slow)
			}
		}
		missing, warnings := health.Missing(client.Status{Ranges: 1}, nodes), fmt.Sprint(health.Warnings(client.Status{}, nil, nodes))
		leases := len(s.ledKeys())
		if !strings.Contains(missing, reason) || !strings.Contains(warnings, reason) || (leases == 0) != (reason != "") {
			return fmt.Errorf("s%d has %d leases, and the status is %q", s.victim.StoreID(), leases, missing)
		}
		return nil
	}
}

func TestSlowNode(t *testing.T) {
	for _, tc := range []struct {
		name              string
		links, sync       time.Duration
		regions, onDriver bool
	}{
		{name: "regions", links: 200 * time.Millisecond, regions: true},
		{name: "0.8s", links: 800 * time.Millisecond},
		{name: "1.8s", links: 1800 * time.Millisecond},
		{name: "driver", links: 1800 * time.Millisecond, onDriver: true},
		{name: "disk", sync: 200 * time.Millisecond},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var s *slowTrial
				if tc.regions {
					s = newSlowTrial(t, newCluster(t, 9), 12, tc.onDriver)
				} else {
					s = newSlowTrial(t, locustest.New(t, locustest.Nodes(3)), 9, tc.onDriver)
				}
				before, reason := s.percentiles(), "round trips"
				if tc.sync > 0 {
					reason = "its disk"
				}
				stop := s.write()
				defer stop()
				s.victim.SetSyncDelay(tc.sync)
				s.slowDown(tc.links)
				lost := within(t, 45*time.Second, s.is(reason))
				stop()
				time.Sleep(clientcore.AskNodesEvery)
				after := s.percentiles()
				for name, normal := range before {
					if after[name] > normal*3/2+5*time.Millisecond {
						t.Errorf("the 95th percentile of a %s has risen from %s to %s", name, normal, after[name])
					}
				}
				s.delay(0)
				s.victim.SetSyncDelay(0)
				back := within(t, time.Minute, s.is(""))
				t.Logf("no leases after %s, leases again after %s; 95th percentiles %v, then %v", lost, back, before, after)
			})
		})
	}
}

// The cluster is idle after the verdict, so only the probes show that the disk is still slow.
func TestL49VerdictOutlastsDriverAndRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowTrial(t, locustest.New(t, locustest.Nodes(3)), 6, true)
		stop := s.write()
		defer stop()
		s.victim.SetSyncDelay(200 * time.Millisecond)
		within(t, 30*time.Second, s.is("its disk"))
		stop()
		must(t, s.victim.Restart(t.Context()))
		for range 30 {
			time.Sleep(2 * time.Second)
			must(t, s.is("its disk")())
		}
	})
}

// The placement driver alone would move eight leases in each round trip.
func TestSlowNodeWithManyLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowTrial(t, locustest.New(t, locustest.Nodes(3)), 450, false)
		leases := len(s.ledKeys())
		s.slowDown(1800 * time.Millisecond)
		t.Log(leases, "leases have moved after", within(t, 40*time.Second, s.is("round trips")))
		s.delay(0)
	})
}

// Raft gives up a transfer after an election timeout. If the leader proposed again then, its successor would never be known to
// have the whole log.
func TestTransferOverSlowLinksUnderWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowTrial(t, locustest.New(t, locustest.Nodes(3)), 6, false)
		defer s.write()()
		s.slowDown(1800 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		err := s.DB.DrainNode(ctx, client.StoreID(s.victim.StoreID()))
		s.delay(0)
		must(t, err)
	})
}
