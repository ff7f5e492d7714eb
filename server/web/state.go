package web

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
)

// facts are the cluster's answers.
type facts struct {
	status client.Status
	nodes  []client.NodeInfo
	ranges []client.RangeInfo
	failed string // the checks that have failed
	ofApps []health.Warning
	sides
}

// sides are the answers that the page can do without. Some need a placement driver.
type sides struct {
	keyspaces []client.KeyspaceInfo
	functions []client.FunctionInfo
	stats     client.FunctionReport
	jobs      []client.JobStatus
}

// clusterState is the content of cluster.json. Only the page of the same node reads it, so it may change with every
// release.
type clusterState struct {
	Cluster  string           `json:"cluster"`
	Store    uint64           `json:"store"` // of the node whose page it is; another one may have answered
	Version  string           `json:"version"`
	Missing  string           `json:"missing"` // what locus status says of a cluster that is not healthy; empty: it is
	Warnings []health.Warning `json:"warnings"`
	Survives []string         `json:"survives"`
	Moves    []string         `json:"moves"` // null: nothing moves or waits
	Local    *localSource     `json:"local"` // null: the placement driver answered
	Driver   string           `json:"driver"`
	Ranges   int              `json:"ranges"`
	Nodes    []node           `json:"nodes"`
	// Placements are the sets of replicas that ranges have. There are few, and each range names its own by number.
	Placements [][]replica `json:"placements"`
	Keyspaces  []*keyspace `json:"keyspaces"` // in key order
	Functions  []function  `json:"functions"`
	Jobs       []job       `json:"jobs"`
	Silent     []uint64    `json:"silent"` // stores of nodes that did not tell what functions have done there
}

// localSource names the node that answered from its own knowledge, in place of the placement driver.
type localSource struct {
	Store   uint64  `json:"store"`
	Seconds float64 `json:"seconds"` // since a driver last answered that node; 0: none has since it started
}

type node struct {
	Store     uint64  `json:"store"`
	State     string  `json:"state"`
	Zone      string  `json:"zone"`
	Region    string  `json:"region"`
	Data      uint64  `json:"data"` // bytes of the keys and values in its replicas
	Draining  bool    `json:"draining"`
	Leaving   bool    `json:"leaving"`
	Address   string  `json:"address"`
	HTTP      string  `json:"http"`
	Version   string  `json:"version"`
	Used      uint64  `json:"used"`
	Available uint64  `json:"available"`
	Capacity  uint64  `json:"capacity"`
	Full      bool    `json:"full"`
	ClockOff  bool    `json:"clock_off"`
	Clock     float64 `json:"clock"`     // seconds ahead of the others
	Heartbeat float64 `json:"heartbeat"` // seconds since the last one
	Unheard   bool    `json:"unheard"`   // it may be longer
	Checks    *checks `json:"checks"`    // null: its release does not compare replicas
}

// checks is what a node knows from the comparison of replicas.
type checks struct {
	Damaged   []client.RangeID `json:"damaged"` // on this node
	Unclear   []client.RangeID `json:"unclear"` // of the ranges that it leads, like the rest
	Equal     uint64           `json:"equal"`
	Unchecked uint64           `json:"unchecked"`
	Oldest    float64          `json:"oldest"` // seconds for which one of them has had no verdict
}

func checksOf(c *client.NodeChecks) *checks {
	if c == nil {
		return nil
	}
	return &checks{append([]client.RangeID{}, c.Damaged...), append([]client.RangeID{}, c.Unclear...), c.Equal, c.Unchecked, c.Oldest.Seconds()}
}

// function is a version of a function, and what it has done on all nodes since these were started.
type function struct {
	Name     string            `json:"name"`
	Version  uint32            `json:"version"` // 0: native
	Active   bool              `json:"active"`
	Calls    uint64            `json:"calls"`
	Seconds  float64           `json:"seconds"`
	Failures map[string]uint64 `json:"failures,omitempty"` // by kind
	Read     uint64            `json:"read"`               // bytes
	Written  uint64            `json:"written"`            // bytes
}

func newClusterState(in *facts) *clusterState {
	s := &in.status
	v := &clusterState{
		Cluster: s.ClusterID, Version: s.Version, Driver: s.DriverAddress,
		Missing: cmp.Or(health.Missing(*s, in.nodes), in.failed, health.RestoredJobs(in.jobs)),
		Warnings: append([]health.Warning{}, slices.Concat(
			health.Warnings(*s, in.ranges, in.nodes), in.ofApps, health.Jobs(*s, in.jobs, in.keyspaces),
		)...),
		Ranges: len(in.ranges), Nodes: nodesOf(in.nodes), Functions: functionsOf(in),
		Jobs: jobsOf(in.jobs), Silent: []uint64{}, Survives: health.Survival(health.Doubt(*s, in.nodes), in.nodes), Moves: health.Moves(s.Movement),
	}
	if s.LocalView != nil {
		v.Local = &localSource{uint64(s.LocalView.Store), s.LocalView.Age.Seconds()}
	}
	for _, store := range in.stats.Silent {
		v.Silent = append(v.Silent, uint64(store))
	}
	v.Keyspaces, v.Placements = mapOf(in)
	return v
}

func nodesOf(list []client.NodeInfo) []node {
	out := []node{}
	for _, n := range list {
		out = append(out, node{
			Store: uint64(n.Store), State: n.State, Address: n.Address, HTTP: n.HTTPAddress, Version: n.Version,
			Used: n.UsedBytes, Available: n.AvailableBytes, Capacity: n.CapacityBytes, Full: n.NearlyFull,
			ClockOff: n.ClockOff, Clock: n.ClockOffset.Seconds(), Heartbeat: n.SinceHeartbeat.Seconds(), Unheard: n.Unheard,
			Checks: checksOf(n.Checks), Zone: n.Zone, Region: n.Region, Data: n.RangeBytes, Draining: n.Draining, Leaving: n.Leaving,
		})
	}
	return out
}

// functionsOf lists the versions that have run, those that took most time first, and then the registered functions that
// have not run yet.
func functionsOf(in *facts) []function {
	type version struct {
		name   string
		number uint32
	}
	idle := make(map[version]bool) // the active versions; those that have run are removed
	for _, f := range in.functions {
		if f.Active && f.Version > 0 {
			idle[version{f.Name, f.Version}] = true
		}
	}
	out := []function{}
	for _, f := range in.stats.Functions {
		of := version{f.Name, f.Version}
		out = append(out, function{
			Name: f.Name, Version: f.Version, Active: f.Version == 0 || idle[of], Calls: f.Calls, Seconds: f.Time.Seconds(),
			Failures: f.Errors, Read: f.BytesRead, Written: f.BytesWritten,
		})
		delete(idle, of)
	}
	for f := range idle {
		out = append(out, function{Name: f.name, Version: f.number, Active: true})
	}
	slices.SortFunc(out, func(a, b function) int {
		return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Name, b.Name), cmp.Compare(b.Version, a.Version))
	})
	return out
}

// pack writes the state as JSON, plain and compressed.
func (v *clusterState) pack() (body, packed []byte, err error) {
	if body, err = json.Marshal(v); err != nil {
		return nil, nil, err
	}
	return body, pack(body), nil
}
