//go:build integration

package httpapi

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

// TestDescriptionHasAllRoutes: the door and its OpenAPI description have the same operations, and the reference page names
// the beginning of each path.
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
		delete(description.Paths, "/v1/request-id") // only clusters before version 14 need it
		for pattern := range description.Paths {
			beginning, _, _ := strings.Cut(pattern, "/{")
			require.Contains(t, string(page), "`"+beginning+"`")
		}
	})
}
