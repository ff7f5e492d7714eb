package placement

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// A continuous backup saves the last changes of a keyspace after its drop (rule O22). The backup's hold keeps the versions
// that the deleters delete, so the driver only has to keep the keyspace's record until all positions have passed
// Keyspace.DroppedAt or have lapsed. Meanwhile nodes serve the keyspace's history, and its ranges do not merge.

// dropPending is the Keyspace.DroppedAt of a keyspace that some node may still serve.
const dropPending = math.MaxUint64

// backedUpTo returns the lowest position of the continuous backups whose holds are in force, or dropPending if there is none.
func (d *core) backedUpTo() uint64 {
	for _, h := range d.cat.holds.All() {
		if h.Position && h.Deadline > uint64(d.clock) {
			return h.Timestamp
		}
	}
	return dropPending
}

// dateDrop gives a pending DroppedAt its value, and only then has the data deleted, so that no backup saves those deletes.
// REQUIRES: all nodes have confirmed the drop, so the clock is above all that the keyspace has served (see naming.go).
func (d *core) dateDrop(ks *locuspb.Keyspace) {
	dated := proto.CloneOf(ks)
	dated.DroppedAt = uint64(d.clock)
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			return []*locuspb.Mutation{putMessage(droppedKey(ks.Id), dated)}, nil
		},
		commit: func() {
			d.cat.dropped[ids.KeyspaceID(ks.Id)] = dated
			d.beginDeletion(dated, d.o.Now())
		},
		done: func(err error) {
			if err != nil {
				d.locked(func() { d.beginGC(ks, d.o.Now()) })
			}
		},
	})
}

// forgetSaved deletes the records of the deleted keyspaces that no backup needs.
func (d *core) forgetSaved() {
	if len(d.deletion.kept) == 0 {
		return
	}
	saved := d.backedUpTo()
	d.deletion.kept = slices.DeleteFunc(d.deletion.kept, func(g *keyspaceGC) bool {
		if g.droppedAt > saved || len(d.jobs) >= maxDeleters { // the queue stays short for the requests of users
			return false
		}
		d.forgetDeleted(g)
		return true
	})
}
