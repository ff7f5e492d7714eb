package functions

import (
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/server/clustermap"
)

// admitLock refuses an operation on a distributed lock while its keyspace is being replaced, and a copy of a lock that comes
// too late (rule O17). It runs when the call is evaluated, so a read at a later timestamp sees all calls that it has admitted.
func admitLock(m *clustermap.Map, call *locuspb.CallRequest, id ids.KeyspaceID, now hlc.Timestamp) error {
	if call.Function != lockqueue.Function {
		return nil
	}
	if now < m.LocksPausedUntil(id) {
		return &api.RetryError{Reason: "the keyspace is being replaced, and its locks are paused"}
	}
	r, isCopy := lockqueue.AsCopy(call.Argument)
	if isCopy && (!strings.HasPrefix(m.NameOf(id), keys.RestoredPrefix) || uint64(m.LocksPausedUntil(ids.KeyspaceID(r.Source.Keyspace))) != r.Source.Until) {
		return &api.InvalidArgumentError{Reason: "another rename of the keyspace has begun or finished meanwhile"}
	}
	return nil
}
