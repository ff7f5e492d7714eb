package audit

import (
	"slices"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/clustermap"
)

// Access counts the requests for audited keyspaces. The zero value counts nothing.
// The node that authorizes a request counts it for each keyspace that the request names. Procedures, views, jobs, tasks
// and messages are also counted where they run, because their requests don't name all that they access.
type Access struct {
	Log *Log
	Map *clustermap.Map
}

// Count counts a request for each of the keyspaces that is audited. user has the form of share.Claimant.Owner.
func (a Access) Count(user, action string, keyspaces ...ids.KeyspaceID) {
	for _, id := range keyspaces {
		if a.Map != nil && a.Map.HasAudited() && a.Map.Audited(id) {
			a.Log.Count(user, action, a.Map.NameOf(id))
		}
	}
}

// CountKey is Count for the keyspace of a global key.
func (a Access) CountKey(user, action string, key []byte) {
	id, _ := keys.KeyspaceOf(key)
	a.Count(user, action, id)
}

// CountRun returns a value for host.Procedure.OnAccess, which counts one run once for each keyspace that it reads, and
// once for each that it writes. It returns nil if no keyspace is audited.
func (a Access) CountRun(user, kind string) func(keyspace, access string) {
	if a.Map == nil || !a.Map.HasAudited() {
		return nil
	}

	var seen [][2]string
	return func(name, access string) {
		if next := [2]string{name, access}; !slices.Contains(seen, next) {
			seen = append(seen, next)
			k, _ := a.Map.Keyspace(name)
			a.Count(user, kind+"_"+access, ids.KeyspaceID(k.GetId()))
		}
	}
}
