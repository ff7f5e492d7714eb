package placement

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

func TestProtectionAndElementsNeedTheirVersion(t *testing.T) {
	o := newSharedStore(t, newTable())
	o.createSplit("orders", 0, 1)
	refused := 0
	done := func(_ *locuspb.Keyspace, err error) {
		require.ErrorContains(t, err, "needs cluster version 14")
		refused++
	}
	o.CreateKeyspace(&locuspb.CreateKeyspaceRequest{Name: "box", Protected: true}, done)
	o.CreateKeyspace(&locuspb.CreateKeyspaceRequest{Name: "box", Group: &locuspb.GroupRule{Elements: 1}}, done)
	o.AlterKeyspace(&locuspb.AlterKeyspaceRequest{Name: "orders", Changes: []string{api.AlterProtected}, Protected: true}, done)
	o.rounds(100, func() bool { return refused == 3 })
}
