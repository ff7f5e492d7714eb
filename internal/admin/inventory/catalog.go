package inventory

import (
	"cmp"
	"time"

	"github.com/locuskv/locus/client"
)

// Function is the JSON form of a version of a function.
type Function struct {
	Name       string    `json:"name"`
	Version    uint32    `json:"version"`
	Kind       string    `json:"kind"`
	Codec      string    `json:"codec,omitempty"`
	Runtime    string    `json:"runtime"`
	Hash       string    `json:"hash,omitempty"`
	Size       uint64    `json:"size,omitempty"`
	Active     bool      `json:"active"`
	Previous   bool      `json:"previous"`
	Registered time.Time `json:"registered,omitzero"`
}

// FunctionOf returns the JSON form of a version.
func FunctionOf(f client.FunctionInfo) Function {
	return Function{
		f.Name, f.Version, f.Kind, f.Codec, f.Runtime, f.Hash, f.Size,
		f.Active, f.Previous, f.Registered.UTC(),
	}
}

// Keyspace is the JSON form of a keyspace.
type Keyspace struct {
	Name          string   `json:"name"`
	Partition     string   `json:"partition"`
	GroupDelim    string   `json:"group_delim,omitempty"`
	GroupDepth    int      `json:"group_depth,omitempty"`
	GroupLen      int      `json:"group_len,omitempty"`
	GroupElements int      `json:"group_elements,omitempty"`
	Protected     bool     `json:"protected,omitempty"`
	Audited       bool     `json:"audited,omitempty"`
	Replicas      int      `json:"replicas"`
	Zones         []string `json:"zones,omitempty"`
	LeaseZone     string   `json:"lease_zone,omitempty"`
	Regions       []string `json:"regions,omitempty"`
	LeaseRegion   string   `json:"lease_region,omitempty"`
	Strict        bool     `json:"strict,omitempty"`
	Merge         string   `json:"merge"`
	Bytes         uint64   `json:"bytes"`
	Quota         uint64   `json:"quota,omitempty"`
	OverQuota     bool     `json:"over_quota,omitempty"`
}

// DefaultReplicas is the number of replicas of a keyspace that does not specify one.
const DefaultReplicas = 3

// KeyspaceOf returns the JSON form of a keyspace.
func KeyspaceOf(k client.KeyspaceSize) Keyspace {
	out := Keyspace{
		Name:          k.Name,
		Partition:     "range",
		GroupDepth:    k.Group.Depth,
		GroupLen:      k.Group.Length,
		GroupElements: k.Group.Elements,
		Protected:     k.Protected,
		Audited:       k.Audited,
		Replicas:      cmp.Or(k.Replicas, DefaultReplicas),
		Zones:         k.Zones(),
		LeaseZone:     k.LeaseZone,
		Regions:       k.Regions(),
		LeaseRegion:   k.LeaseRegion,
		Strict:        k.Strict,
		Merge:         k.Merge.String(),
		Bytes:         k.Bytes,
		Quota:         k.Quota,
		OverQuota:     k.OverQuota,
	}
	if k.Partition == client.PartitionHash {
		out.Partition = "hash"
	}
	if k.Group.Depth > 0 {
		out.GroupDelim = string(rune(k.Group.Delimiter))
	}
	return out
}
