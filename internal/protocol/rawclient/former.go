package rawclient

import (
	"context"

	"github.com/locuskv/locus/internal/keys"
)

// FormerIDs are the ids that a keyspace had before restores, the latest first, followed by zeros. The tickets of its
// restored tasks have them.
type FormerIDs [keys.MaxFormerIDs]uint32

// FormerIDsOf returns those of a client.KeyspaceInfo. Package client sets this variable.
var FormerIDsOf func(keyspace any) FormerIDs

type formerKey struct{}

// WithFormerIDs returns a context for client.DB.CreateKeyspace that gives the keyspace former ids.
func WithFormerIDs(ctx context.Context, former FormerIDs) context.Context {
	return context.WithValue(ctx, formerKey{}, former)
}

// FormerIDsIn returns the argument of WithFormerIDs, without the zeros.
func FormerIDsIn(ctx context.Context) (list []uint32) {
	former, _ := ctx.Value(formerKey{}).(FormerIDs)
	for _, id := range former {
		if id != 0 {
			list = append(list, id)
		}
	}
	return list
}
