package local

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/structures/fulltx"
)

func TestProcedure(t *testing.T) {
	checkout, err := os.ReadFile("../../examples/guests/c/checkout.wasm")
	require.NoError(t, err)
	ann := []byte("ann")
	cart := records("ann/tea", "2")
	stock := records("tea", "10")
	report, err := Run(t.Context(), checkout, Options{Home: ann, Keyspaces: map[string][]Record{"carts": cart, "stock": stock}})
	require.NoError(t, err)
	require.Equal(t, []Write{
		{Keyspace: "carts", Key: []byte("ann/tea"), Deleted: true}, {Keyspace: "orders", Key: report.Result, Value: []byte("0")},
		{Keyspace: "sales", Key: []byte("tea"), Value: []byte("2")}, {Keyspace: "stock", Key: []byte("tea"), Value: []byte("8")},
	}, report.Writes)

	var huge []Record
	for i := range api.MaxTransactionReads / 4 { // each line takes four reads
		huge = append(huge, records(fmt.Sprint("ann/", i), "0")...)
	}
	long := strings.Repeat("n", 4090)
	for want, o := range map[string]Options{
		"needs a home key":       {Key: ann},
		"in Options.Keyspaces":   {Home: ann, Records: cart},
		"sold out":               {Home: ann, Keyspaces: map[string][]Record{"carts": cart}},
		"cannot add":             {Home: ann, Keyspaces: map[string][]Record{"carts": cart, "stock": stock, "sales": records("tea", "x")}},
		"reads of a transaction": {Home: ann, Keyspaces: map[string][]Record{"carts": huge}},
		"key length":             {Home: []byte(long), Keyspaces: map[string][]Record{"carts": records(long+"/a", "0")}},
	} {
		report, err := Run(t.Context(), checkout, o)
		require.ErrorContains(t, err, want)
		require.Empty(t, report.Writes)
	}
}

func TestLimitsRefuseAnUnknownKindOfAccess(t *testing.T) {
	require.ErrorIs(t, new(limitHooks).Before(new(fulltx.Access)), fulltx.ErrUnknownKind)
}
