package appbind

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/tuple"
)

// An app whose code spells a field otherwise than its definition would miss the field if it were renamed.
func TestAnAppKeepsItsOwnSpelling(t *testing.T) {
	r, tx := begin(t, "confined", tuple.MustPack("acme"))
	orders, err := tables.Open("shop:orders")
	require.NoError(t, err)
	require.NoError(t, orders.Create(tx, r.b.definition.Table("orders").Spec()))
	require.NoError(t, tx.Put("shop", []byte(appfmt.Mark), []byte{}))

	whole := fulltx.Wrap(tx, noHooks{})
	_, err = r.Do(&whole, &txops.Op{Op: "table.put", Table: ":orders", Record: []byte(`{"Tenant":"acme"}`)})
	require.NoError(t, err)
	stored, _, err := tx.Get("shop", tuple.MustPack("acme", "orders"))
	require.NoError(t, err)
	require.Equal(t, `{"Tenant":"acme"}`, string(stored))
}

type noHooks struct{}

func (noHooks) Before(*fulltx.Access) error             { return nil }
func (noHooks) After(_ *fulltx.Access, err error) error { return err }
