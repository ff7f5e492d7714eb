package placement

import (
	"cmp"
	"slices"

	"github.com/dustin/go-humanize/english"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/version"
)

// AlterKeyspace changes the number of a keyspace's replicas, their zones, the zone of its leases, its merge policy, its quota or its protection.
// It calls done when every node that the driver hears from knows of the change; the ranges follow as if they had lost replicas. If the nodes can't keep
// the new rules, the error is an *api.InvalidArgumentError that says what to do.
func (d *Driver) AlterKeyspace(req *locuspb.AlterKeyspaceRequest, done func(*locuspb.Keyspace, error)) {
	d.step(func(c *core) { c.alter(req, done) })
}

func (d *core) alter(req *locuspb.AlterKeyspaceRequest, done func(*locuspb.Keyspace, error)) {
	if err := cmp.Or(d.ready(), d.needVersion(version.Placement), d.nodesReported()); err != nil {
		d.effect(func() { done(nil, err) })
		return
	}
	var altered *locuspb.Keyspace
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			if altered, err = d.prepareAlter(req); err != nil {
				return nil, err
			}
			return []*locuspb.Mutation{putMessage(spaceKey(altered.Name), altered)}, nil
		},
		commit: func() {
			d.cat.putSpace(altered)
			d.cl.version++
			d.awaitVersion(func(err error) { done(altered, err) })
		},
		done: func(err error) {
			if err != nil {
				done(nil, err)
			}
		},
	})
}

func (d *core) prepareAlter(req *locuspb.AlterKeyspaceRequest) (*locuspb.Keyspace, error) {
	old := d.cat.spaces[req.Name]
	switch {
	case old == nil || IsOwn(req.Name):
		return nil, &api.KeyspaceNotFoundError{Name: req.Name}
	case old.Creating:
		return nil, &api.UnavailableError{Reason: "the keyspace is still being created"}
	}
	ks := proto.CloneOf(old)
	for _, change := range req.Changes {
		switch change {
		case api.AlterReplicas:
			ks.Replicas = req.Replicas
		case api.AlterZones:
			ks.Zones = slices.Compact(slices.Sorted(slices.Values(req.Zones)))
		case api.AlterLeaseZone:
			ks.LeaseZone = req.LeaseZone
		case api.AlterMerge:
			if err := d.checkMergePolicy(req.Merge); err != nil {
				return nil, err
			}
			ks.Merge = req.Merge
		case api.AlterQuota:
			if err := d.checkQuota(req.QuotaBytes); err != nil {
				return nil, err
			}
			ks.QuotaBytes = req.QuotaBytes
			ks.OverQuota = d.exceedsQuota(ks)
		case api.AlterProtected:
			if ks.Protected = req.Protected; ks.Protected {
				if err := d.needVersion(version.Applications); err != nil {
					return nil, err
				}
			}
		case api.AlterPauseLocks, api.AlterResumeLocks:
			if ks.Id != req.Id {
				return nil, &api.KeyspaceExistsError{Name: req.Name}
			}
			ks.LocksPausedUntil = d.endOfLockPause(change)
		default:
			return nil, invalid("the release of the node that runs the placement driver can't alter %q of a keyspace", change)
		}
	}
	return ks, d.checkRules(old, ks)
}

// checkRules returns an error if the nodes can't keep what is new in a keyspace's rules. What was there before stays
// allowed, so that a rule can be loosened while a zone is lost.
func (d *core) checkRules(old, ks *locuspb.Keyspace) error {
	if ks.Replicas > maxReplicas {
		return &api.LimitError{What: "number of replicas", Limit: maxReplicas, Got: int64(ks.Replicas)}
	}
	nodes := d.cl.staying()
	for _, zone := range append(slices.Clone(ks.Zones), ks.LeaseZone) {
		if zone == "" && !slices.Contains(ks.Zones, "") || zone != "" && (zone == old.LeaseZone || slices.Contains(old.Zones, zone)) {
			continue
		}
		if err := checkZone(nodes, zone); err != nil {
			return err
		}
	}
	if ks.LeaseZone != "" && len(ks.Zones) > 0 && !slices.Contains(ks.Zones, ks.LeaseZone) {
		return invalid("keyspace %s would have its leases in zone %s, but replicas only in %s: alter --lease-zone or --zones too",
			ks.Name, ks.LeaseZone, english.WordSeries(ks.Zones, "and"))
	}
	replicas, hosts := d.replicasOf(ks), len(inZones(nodes, ks.Zones))
	switch looser := replicas <= d.replicasOf(old) && hosts >= len(inZones(nodes, old.Zones)); {
	case hosts >= replicas || looser:
		return nil
	case len(ks.Zones) > 0:
		return invalid("keyspace %s would have %d replicas, and its zones have %s: add nodes, or give more zones or fewer replicas",
			ks.Name, replicas, english.Plural(hosts, "node", ""))
	}
	return invalid("keyspace %s would have %d replicas, and the cluster has %s: add nodes first", ks.Name, replicas, english.Plural(hosts, "node", ""))
}

// checkZone returns an error unless every node has a zone, and some node has this one.
func checkZone(nodes []*node, zone string) error {
	var zones []string
	for _, n := range nodes {
		if n.info.Zone == "" {
			return invalid("%s (%s) has no zone: start all nodes with --zone first", n.id, n.info.Address)
		}
		zones = append(zones, n.info.Zone)
	}
	if slices.Sort(zones); !slices.Contains(zones, zone) {
		return invalid("no node is in zone %q: the zones are %s", zone, english.WordSeries(slices.Compact(zones), "and"))
	}
	return nil
}

// inZones returns the nodes that are in one of the zones, or all if there are no zones.
func inZones(nodes []*node, zones []string) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return len(zones) > 0 && !slices.Contains(zones, n.info.Zone) })
}

// rulesOf returns the placement rules of a range.
func (d *core) rulesOf(r *rangeState) locality.Rules { return locality.RulesOf(d.keyspaceOf(r)) }

// replicasOf is the number of voters that a keyspace, which may be nil, wants for each range.
func (d *core) replicasOf(ks *locuspb.Keyspace) int {
	return cmp.Or(int(ks.GetReplicas()), d.o.Limits.Replicas)
}
