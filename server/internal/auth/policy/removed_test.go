package policy

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb/authpb"
)

// A restore creates any user that the list lacks, so the list must be complete or absent.
func TestRemovedUsers(t *testing.T) {
	p := &Policy{message: &authpb.Policy{Removed: new(authpb.RemovedUsers)}}
	remove := func(from, to int) {
		var ops []*authpb.Operation
		for i := from; i < to; i++ {
			name := fmt.Sprint("u", i)
			ops = append(ops, createOp(name), &authpb.Operation{User: name, Kind: &authpb.Operation_RemoveUser{}})
		}
		var err error
		p, err = apply(p, now, ops...)
		require.NoError(t, err)
	}

	remove(0, keptRemovals)
	remove(0, 1)
	require.Len(t, p.message.Removed.Names, keptRemovals)
	remove(keptRemovals, keptRemovals+2)
	require.Nil(t, p.message.Removed)
}
