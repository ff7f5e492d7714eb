//go:build integration

package apps

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/locustest"
)

// largeApp returns a definition with the functions f1, f2 and so on.
func largeApp(functions int) string {
	var all []string
	for i := range functions {
		all = append(all, fmt.Sprintf(`{"name":"f%d"}`, i+1))
	}
	return `{"functions":[` + strings.Join(all, ",") + `]}`
}

func TestAnAppWith500Functions(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		for release := range 6 { // without pruning, the fifth would exceed the app's share of the versions
			for _, app := range []string{"shop", "bank"} {
				deploy(t, c.DB, app, largeApp(500), "f1=!7first", fmt.Sprint("f500=!7release ", release))
				_, err := call(t, c.DB, app+":f500", "{}")
				require.ErrorContains(t, err, fmt.Sprint("release ", release))
				_, err = call(t, c.DB, app+":f1", "{}")
				require.ErrorContains(t, err, fmt.Sprintf("%q failed", app+":f1"))
				require.ErrorContains(t, err, "first")
			}
		}

		_, err := appclient.Deploy(t.Context(), c.DB, "shop", module(largeApp(501)), appclient.Options{})
		require.ErrorContains(t, err, "it declares more than 500 functions")
	})
}
