package client

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
)

// KeyspaceSize describes a keyspace and how much it stores.
type KeyspaceSize struct {
	KeyspaceInfo
	// Bytes is the size of the keys and values in one replica, before compression, as a quota counts it. It is a few
	// seconds old. In a keyspace without a quota, it may include overwritten and deleted values for some minutes.
	Bytes uint64
}

// KeyspaceSizes lists the keyspaces with their sizes, sorted by name.
func (db *DB) KeyspaceSizes(ctx context.Context) ([]KeyspaceSize, error) {
	m, err := db.askKeyspaces(ctx, &locuspb.ListKeyspacesRequest{Sizes: true})
	if err != nil {
		return nil, public(err, nil)
	}
	out := convert(m.Keyspaces, keyspaceSize)
	if len(out) == 0 || m.Keyspaces[0].Bytes != nil {
		return out, nil
	}
	ranges, err := db.Ranges(ctx) // the placement driver of an earlier release has no sums
	if err != nil {
		return nil, err
	}
	sums := make(map[string]uint64)
	for _, r := range ranges {
		sums[r.Keyspace] += r.Bytes
	}
	for i := range out {
		out[i].Bytes = sums[out[i].Name]
	}
	return out, nil
}

func keyspaceSize(k *locuspb.Keyspace) KeyspaceSize {
	return KeyspaceSize{keyspaceInfo(k), k.GetBytes()}
}
