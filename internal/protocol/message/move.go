package message

import (
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

// IsMove reports whether a transaction claims to move the records of a table into their partitions, so that triggers skip
// its changes (rule T61). A move is a client's transaction that writes only through its mutations. Its user must administer
// all their keyspaces.
func IsMove(t *locuspb.TransactRequest) bool {
	if t == nil || t.Outcome != nil || t.Call != nil || len(t.Adds) > 0 {
		return false
	}
	return slices.ContainsFunc(t.Mutations, func(m *locuspb.Mutation) bool {
		return m.Delete && m.ByTable && string(m.Key[min(len(m.Key), keys.Layout{}.HeaderLen()):]) == appfmt.MoveKey
	})
}
