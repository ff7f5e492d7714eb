package httpdoor

import (
	"cmp"
	"errors"
	"math"
	"net/http"
	"strconv"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/server/doors"
)

// keyspaceInfo is a keyspace in an answer, with the fields of "locus keyspace list --output json".
type keyspaceInfo struct {
	inventory.Keyspace
	Size *size `json:"size,omitempty"` // not in lists
}

// size is the sum over the ranges of a keyspace.
type size struct {
	Ranges  int    `json:"ranges"`
	Records uint64 `json:"records"`
	Bytes   uint64 `json:"bytes"`
}

func listKeyspaces(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	all, err := db.KeyspaceSizes(r.Context())
	return respond(w, map[string]any{"keyspaces": lists.Map(all, inventory.KeyspaceOf)}, err)
}

func showKeyspace(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	ks := db.Keyspace(r.PathValue("keyspace"))
	info, err := ks.Info(r.Context())
	if err != nil {
		return err
	}
	ranges, err := ks.Ranges(r.Context())
	if err != nil {
		return err
	}
	out := keyspaceInfo{Keyspace: inventory.KeyspaceOf(client.KeyspaceSize{KeyspaceInfo: info})}
	out.Size = &size{Ranges: len(ranges)}
	for _, each := range ranges {
		out.Size.Records += each.Records
		out.Size.Bytes += each.Bytes
	}
	out.Bytes = out.Size.Bytes
	writeJSON(w, out)
	return nil
}

// createKeyspace answers without a body, like alterKeyspace. A failure to look the keyspace up afterwards would have a status
// which says that nothing was done.
func (d *Door) createKeyspace(db *client.DB, w http.ResponseWriter, r *http.Request, o *object) error {
	options := keyspaceOptionsOf(o)
	if err := cmp.Or(o.end(), d.checkWanted(r)); err != nil {
		return err
	}
	err := db.CreateKeyspace(r.Context(), r.PathValue("keyspace"), options)
	if err == nil {
		w.WriteHeader(http.StatusCreated)
	}
	return err
}

func keyspaceOptionsOf(o *object) client.KeyspaceOptions {
	hashed := o.choice("partition", "range", "hash") == "hash"
	k := client.KeyspaceOptions{
		Group: groupRuleOf(o), SplitAt: o.keys("split_at", maxKeys), SplitInto: o.count("split_into", 1),
		Replicas: o.count("replicas", 1), Merge: mergePolicyOf(o), Regions: o.texts("regions"), Zones: o.texts("zones"),
	}
	k.LeaseRegion, _ = o.text("lease_region")
	k.LeaseZone, _ = o.text("lease_zone")
	k.Strict, _ = o.flag("strict")
	if quota := quotaOf(o); quota != nil {
		k.Quota = *quota
	}
	if hashed {
		k.Partition = client.PartitionHash
	}
	if hashed && len(k.SplitAt) > 0 || !hashed && k.SplitInto > 0 {
		o.fail(`split_at is for the partition "range", and split_into for "hash"`)
	}
	return k
}

func groupRuleOf(o *object) client.GroupRule {
	text, delimited := o.text("group_delim")
	g := client.GroupRule{Depth: o.count("group_depth", 1), Length: o.count("group_len", 1), Elements: o.count("group_elements", 1)}
	switch delimiter := []rune(text); {
	case delimited && (len(delimiter) != 1 || delimiter[0] > 0x7f):
		o.must("group_delim", "one ASCII character")
	case delimited != (g.Depth > 0) || delimited && g.Length > 0:
		o.fail("a group rule has either group_delim and group_depth, or group_len")
	case delimited:
		g.Delimiter = text[0]
	}
	return g
}

var mergePolicies = map[string]client.MergePolicy{"off": client.MergeOff, "on": client.MergeOn, "all": client.MergeAll}

// mergePolicyOf returns 0 if the field is not given.
func mergePolicyOf(o *object) client.MergePolicy {
	return mergePolicies[o.choice("merge", "off", "on", "all")]
}

// quotaOf returns nil if the field is not given.
func quotaOf(o *object) *uint64 {
	value := o.take("quota")
	if value == nil {
		return nil
	}
	n, err := strconv.ParseFloat(string(value), 64)
	if err != nil || n != math.Trunc(n) || n < 0 || n > 1<<53 {
		o.must("quota", "a number of bytes from 0 to 2^53")
	}
	return new(uint64(n))
}

func (d *Door) alterKeyspace(db *client.DB, w http.ResponseWriter, r *http.Request, o *object) error {
	if len(o.fields) == 0 {
		return invalid("the body must have at least one of replicas, regions, zones, lease_region, lease_zone, strict, merge and quota")
	}
	change := client.KeyspaceChange{Replicas: o.count("replicas", 1), Zones: o.texts("zones"), Merge: mergePolicyOf(o), Quota: quotaOf(o)}
	change.Regions = o.texts("regions")
	if region, given := o.text("lease_region"); given {
		change.LeaseRegion = &region
	}
	if strict, given := o.flag("strict"); given {
		change.Strict = &strict
	}
	if zone, given := o.text("lease_zone"); given {
		change.LeaseZone = &zone
	}
	if err := cmp.Or(o.end(), d.checkWanted(r)); err != nil {
		return err
	}
	err := db.AlterKeyspace(r.Context(), r.PathValue("keyspace"), change)
	switch doors.Code(err) {
	case doors.CodeTimeout, doors.CodeUnavailable, doors.CodeStopping:
		err = &client.AmbiguousError{Cause: err} // the client repeats this change, and reports only the last attempt
	}
	return noContent(w, err)
}

func (d *Door) dropKeyspace(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	if err := cmp.Or(parametersOf(r).end(), d.checkWanted(r)); err != nil {
		return err
	}
	if done, err := droppedBefore(db, r); done || err != nil {
		return noContent(w, err)
	}
	return noContent(w, db.DropKeyspace(r.Context(), r.PathValue("keyspace")))
}

// droppedBefore reports whether the keyspace that the first copy of a request has found is gone. Another one may have
// its name. A user who may not write to the keyspace default does without this check.
func droppedBefore(db *client.DB, r *http.Request) (bool, error) {
	if idempotency.From(r.Context()) == nil {
		return false, nil
	}
	current := func() (uint32, error) {
		info, err := db.Keyspace(r.PathValue("keyspace")).Info(r.Context())
		return info.ID, err
	}
	first, err := decideOnce(db, r, current)
	if errors.Is(err, client.ErrPermission) || errors.As(err, new(*client.DiskFullError)) { // a full disk must not refuse a drop
		return false, nil
	} else if err != nil {
		return false, err
	}
	now, err := current()
	if doors.Code(err) == doors.CodeKeyspaceNotFound {
		return true, nil
	}
	return now != first, err
}

// noContent answers a request that has succeeded, and returns the error of one that has not.
func noContent(w http.ResponseWriter, err error) error {
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}
