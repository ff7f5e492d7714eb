package httpdoor

import (
	_ "embed" // for the description
	"io"
	"net/http"

	"github.com/locuskv/locus/client"
)

// OpenAPI is the description of the API in OpenAPI 3.0. The tests check it against the routes of the door, and record their
// requests and answers, which the module openapitest checks against it.
//
//go:embed openapi.json
var OpenAPI string

func describeAPI(_ *client.DB, w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("Content-Type", jsonType)
	_, _ = io.WriteString(w, OpenAPI) // a client that has gone needs no answer
	return nil
}
