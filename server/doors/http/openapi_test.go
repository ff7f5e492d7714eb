package httpdoor_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	httpdoor "github.com/locuskv/locus/server/doors/http"
)

// TestDescriptionHasAllRoutes: the door, its OpenAPI description and its reference page have the same operations.
func TestDescriptionHasAllRoutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		d, address := node.serve(t, httpdoor.Options{}, time.Minute)
		var description struct{ Paths map[string]map[string]any }
		require.NoError(t, json.Unmarshal([]byte(httpdoor.OpenAPI), &description))
		var described []string
		for pattern, path := range description.Paths {
			delete(path, "parameters") // those that all operations of the path share
			for method := range path {
				described = append(described, strings.ToUpper(method)+" "+pattern)
			}
		}
		require.ElementsMatch(t, d.Routes(), described)
		require.Equal(t, httpdoor.OpenAPI, node.ask(t, address, "GET /v1/openapi.json", "").body)

		page, err := os.ReadFile("../../../docs/reference/http.md")
		require.NoError(t, err)
		for _, route := range d.Routes() {
			route = strings.NewReplacer("{keyspace}", "KEYSPACE", "{function}", "FUNCTION", "{queue}", "QUEUE", "{lock}", "LOCK", "{table}", "TABLE", "{index}", "INDEX", "HEAD", "GET").Replace(route)
			require.Regexp(t, "`"+route+"[`?]", string(page))
		}
	})
}
