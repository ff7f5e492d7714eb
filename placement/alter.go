package placement

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/version"
)

// AlterKeyspace changes the number of a keyspace's replicas, its placement rules, its merge policy, its quota or its protection.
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
	var altered []*locuspb.Keyspace
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			if altered, err = d.prepareAlter(req); err != nil {
				return nil, err
			}
			if req.Name == locality.System {
				return []*locuspb.Mutation{putMessage(recordKey(keyRules), altered[0])}, nil
			}
			for _, ks := range altered {
				m = append(m, putMessage(spaceKey(ks.Name), ks))
			}
			return m, nil
		},
		commit: func() {
			for _, ks := range altered {
				d.cat.putAltered(ks)
			}
			d.cl.version++
			d.awaitVersion(func(err error) { done(altered[0], err) })
		},
		done: func(err error) {
			if err != nil {
				done(nil, err)
			}
		},
	})
}

// prepareAlter decides the records that a request changes. The first is that of the keyspace which it names.
func (d *core) prepareAlter(req *locuspb.AlterKeyspaceRequest) ([]*locuspb.Keyspace, error) {
	old := d.cat.spaces[req.Name]
	switch {
	case req.Name == locality.System:
		allowed := []string{api.AlterRegions, api.AlterZones, api.AlterLeaseRegion, api.AlterLeaseZone}
		if slices.ContainsFunc(req.Changes, func(c string) bool { return !slices.Contains(allowed, c) }) {
			return nil, invalid("the system range takes only regions, zones, a lease region and a lease zone")
		}
		old = cmp.Or(d.cat.systemRules, &locuspb.Keyspace{Name: locality.System})
	case old == nil || IsOwn(req.Name):
		return nil, &api.KeyspaceNotFoundError{Name: req.Name}
	case old.Creating && !old.Strict: // other rules may be the only way to complete a strict keyspace
		return nil, &api.UnavailableError{Reason: "the keyspace is still being created"}
	}
	ks, err := d.changed(old, req)
	if err != nil {
		return nil, err
	}
	return d.withIndexes(old, ks)
}

// changed returns a copy of a keyspace with the changes of a request.
func (d *core) changed(old *locuspb.Keyspace, req *locuspb.AlterKeyspaceRequest) (*locuspb.Keyspace, error) {
	ks := proto.CloneOf(old)
	for _, change := range req.Changes {
		switch change {
		case api.AlterReplicas:
			ks.Replicas = req.Replicas
		case api.AlterZones:
			ks.Zones = slices.Compact(slices.Sorted(slices.Values(req.Zones)))
		case api.AlterLeaseZone:
			ks.LeaseZone = req.LeaseZone
		case api.AlterRegions:
			ks.Regions = slices.Compact(slices.Sorted(slices.Values(req.Regions)))
		case api.AlterLeaseRegion:
			ks.LeaseRegion = req.LeaseRegion
		case api.AlterStrict:
			ks.Strict = req.Strict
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
		case api.AlterAudited:
			if err := d.needVersion(version.Erasure); err != nil {
				return nil, err
			}
			ks.Audited = req.Audited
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

// replicasOf is the number of voters that a keyspace, which may be nil, wants for each range.
func (d *core) replicasOf(ks *locuspb.Keyspace) int {
	return cmp.Or(int(ks.GetReplicas()), d.o.Limits.Replicas)
}
