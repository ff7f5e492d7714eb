package message

import (
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

// IsMove reports whether a transaction claims to move the records of a table into their partitions, which it does by
// deleting appfmt.MoveKey. Triggers skip the changes of a move (rule T61). A move is a client's transaction that writes
// only through its mutations. Its user must be an administrator of all the keyspaces that they write.
func IsMove(t *locuspb.TransactRequest) bool {
	if t == nil || t.Outcome != nil || t.Call != nil || len(t.Adds) > 0 {
		return false
	}
	return slices.ContainsFunc(t.Mutations, func(m *locuspb.Mutation) bool {
		header := min(len(m.Key), keys.Layout{}.HeaderLen())
		return m.Delete && m.ByTable && string(m.Key[header:]) == appfmt.MoveKey
	})
}
