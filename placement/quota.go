package placement

import (
	"cmp"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
)

// Rule A10: A keyspace over its quota behaves as on a nearly full disk.
// The driver adds up the sizes that the leaseholders report, and records in the keyspace whether the sum is above the
// quota. Nodes learn that with the map, and apply rule A9 to the keyspace's ranges. The state is a record, so it outlasts
// the driver and all nodes. The driver clears it only when it knows the size of every range, or when the quota is
// changed. A keyspace that a restore has not named yet is never over its quota.
//
// Without it: one team fills the disks of all. Or each new driver, which knows no sizes at first, lets a full keyspace
// take writes again. Or a backup of a full keyspace can't be restored.
//
// Also enforced in server/internal/member/datadir/disk.go (Admission).
//
// Tests: TestA10….

// quotas is what the driver keeps of keyspaces with a quota.
type quotas struct {
	due     map[ids.KeyspaceID]bool // their size or record may have changed since they were judged
	near    map[ids.KeyspaceID]bool // they use share.NearlyFull of their quota or more
	writing bool
}

const (
	// quotasPerTick bounds the keyspaces that one tick judges, and so the records of one write.
	quotasPerTick = 256
	// namedKeyspaces is the number of keyspaces in Status and QuotaUsage.
	namedKeyspaces = 10
)

// checkQuota returns an error if a keyspace can't get a quota.
func (d *core) checkQuota(quota uint64) error {
	switch {
	case quota == 0:
		return nil
	case quota > math.MaxInt64:
		return invalid("a quota can have at most %d bytes", math.MaxInt64)
	}
	return d.needVersion(version.Sharing)
}

// noteSize has a keyspace judged by the next tick, if it has a quota.
func (d *core) noteSize(id ids.KeyspaceID) {
	if d.cat.byID[id].GetQuotaBytes() > 0 || d.quotas.near[id] {
		d.quotas.due[id] = true
	}
}

// exceedsQuota reports whether the known ranges of a keyspace have more than its quota.
func (d *core) exceedsQuota(ks *locuspb.Keyspace) bool {
	return ks.QuotaBytes > 0 && !ks.Creating && !keys.ForRestores(ks.Name) && d.cl.keyspaceBytes(ids.KeyspaceID(ks.Id)) > ks.QuotaBytes
}

// judgeQuotas records which keyspaces have crossed their quota, in either direction.
func (d *core) judgeQuotas() {
	q := &d.quotas
	if len(q.due) == 0 || q.writing || d.cl.touched.len() > 0 { // the sums lack the touched ranges
		return
	}
	var crossed []*locuspb.Keyspace
	judged := 0
	for id := range q.due {
		judged++
		if judged > quotasPerTick {
			break
		}
		delete(q.due, id)
		delete(q.near, id)
		ks := d.cat.byID[id]
		if ks.GetQuotaBytes() == 0 {
			continue
		}
		if d.quotaUsage(ks).Fullness() >= share.NearlyFull {
			q.near[id] = true
		}
		if over := d.exceedsQuota(ks); over != ks.OverQuota && (over || len(d.cl.tile().holesIn(keys.KeyspaceSpan(id))) == 0) {
			crossed = append(crossed, ks)
		}
	}
	if len(crossed) > 0 {
		slices.SortFunc(crossed, func(a, b *locuspb.Keyspace) int { return cmp.Compare(a.Id, b.Id) })
		d.recordCrossed(crossed)
	}
}

// recordCrossed inverts OverQuota of the records that are still current when the write begins.
func (d *core) recordCrossed(crossed []*locuspb.Keyspace) {
	var changed []*locuspb.Keyspace
	d.quotas.writing = true
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, _ error) {
			for _, old := range crossed {
				if d.cat.spaces[old.Name] == old {
					ks := proto.CloneOf(old)
					ks.OverQuota = !old.OverQuota
					changed, m = append(changed, ks), append(m, putMessage(spaceKey(ks.Name), ks))
				}
			}
			return m, nil
		},
		commit: func() {
			for _, ks := range changed {
				d.cat.putSpace(ks)
			}
			d.cl.version++
			d.askForHeartbeats()
		},
		done: func(error) {
			d.locked(func() {
				d.quotas.writing = false
				for _, ks := range crossed {
					d.noteSize(ids.KeyspaceID(ks.Id))
				}
			})
		},
	})
}

func (d *core) quotaUsage(ks *locuspb.Keyspace) share.Usage {
	u := share.Usage{Name: "bytes in the quota", Object: ks.Name, Max: int64(ks.QuotaBytes)}
	u.Used = int64(d.cl.keyspaceBytes(ids.KeyspaceID(ks.Id)))
	if ks.OverQuota {
		u.Used = max(u.Used, u.Max) // some of its ranges may not have been reported
	}
	return u
}

// QuotaUsage describes the few keyspaces that are closest to their quota or furthest above it, the fullest first. It
// leaves out those that use less than share.NearlyFull.
func (d *Driver) QuotaUsage() (out []share.Usage) {
	d.step(func(c *core) {
		for id := range c.quotas.near {
			if ks := c.cat.byID[id]; ks.GetQuotaBytes() > 0 && c.quotaUsage(ks).Fullness() >= share.NearlyFull {
				out = append(out, c.quotaUsage(ks))
			}
		}
	})
	slices.SortFunc(out, func(a, b share.Usage) int {
		return cmp.Or(cmp.Compare(b.Fullness(), a.Fullness()), cmp.Compare(a.Object, b.Object))
	})
	return out[:min(len(out), namedKeyspaces)]
}

// WithSizes returns copies of keyspaces that have their Bytes.
func (d *Driver) WithSizes(list []*locuspb.Keyspace) (sized []*locuspb.Keyspace, err error) {
	err = d.whenCounted(func(c *core) error {
		for _, ks := range list {
			sized = append(sized, c.withSize(ks))
		}
		return c.nodesReported()
	})
	return sized, err
}

func (d *core) withSize(ks *locuspb.Keyspace) *locuspb.Keyspace {
	ks = proto.CloneOf(ks)
	ks.Bytes = proto.Uint64(d.cl.keyspaceBytes(ids.KeyspaceID(ks.Id)))
	return ks
}

// LargestKeyspaces returns the few largest keyspaces of users with their Bytes, the largest first. It compares the sums
// of all keyspaces, so it is for a scrape or an emergency, not for ordinary requests.
func (d *Driver) LargestKeyspaces() (largest []*locuspb.Keyspace) {
	d.step(func(c *core) { largest = c.largestKeyspaces() })
	return largest
}

func (d *core) largestKeyspaces() (largest []*locuspb.Keyspace) {
	larger := func(a, b ids.KeyspaceID) int {
		return cmp.Or(cmp.Compare(d.cl.keyspaceBytes(b), d.cl.keyspaceBytes(a)), cmp.Compare(a, b))
	}
	var top []ids.KeyspaceID
	for id, ks := range d.cat.byID {
		if at, _ := slices.BinarySearchFunc(top, id, larger); at < namedKeyspaces && !IsOwn(ks.Name) {
			top = slices.Insert(top, at, id)[:min(len(top)+1, namedKeyspaces)]
		}
	}
	for _, id := range top {
		largest = append(largest, d.withSize(d.cat.byID[id]))
	}
	return largest
}
