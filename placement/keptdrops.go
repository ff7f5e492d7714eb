package placement

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// A continuous backup saves the last changes of a keyspace even after the keyspace is dropped (rule O22). The backup's
// hold protects the old versions while the keyspace's data is deleted. So the driver only has to keep the keyspace's
// record until the position of every continuous backup has passed Keyspace.DroppedAt or has expired. Meanwhile nodes
// serve the keyspace's history, and its ranges do not merge.

// dropPending is the Keyspace.DroppedAt of a keyspace that some node may still serve.
const dropPending = math.MaxUint64

// backedUpTo returns the lowest position of the continuous backups whose holds are in force. If there is none, it
// returns dropPending, the highest timestamp.
func (d *core) backedUpTo() uint64 {
	for _, h := range d.cat.holds.All() { // the oldest first
		if h.Position && h.Deadline > uint64(d.clock) {
			return h.Timestamp
		}
	}
	return dropPending
}

// dateDrop replaces a pending DroppedAt with the driver's clock. It begins to delete the keyspace's data only once that
// is durable, so that no backup saves those deletes.
//
// REQUIRES: all nodes have confirmed the drop, so the clock is above every timestamp at which the keyspace has served a
// request (see naming.go).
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
		// The bound keeps the driver's queue of writes short, so that the requests of users don't wait long.
		if g.droppedAt > saved || len(d.jobs) >= maxDeleters {
			return false
		}
		d.forgetDeleted(g)
		return true
	})
}
