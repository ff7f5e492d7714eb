package web

import (
	"net/http"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// readable is an element of readable.json: keys that the viewer may read.
type readable struct {
	Keyspace string `json:"keyspace"` // a name or a pattern; empty: every keyspace
	Prefix   string `json:"prefix"`   // as recordtext.Readable writes it
}

// Readable returns the handler of "/readable.json", from which the page suggests keyspaces and prefixes. It enforces
// nothing: the cluster checks each read. identify returns who has made a request.
func Readable(identify func(*http.Request) (client.Identity, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, err := identify(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		writeJSON(w, r, readableBy(id))
	})
}

func readableBy(id client.Identity) []readable {
	if !id.Enabled {
		return []readable{{}}
	}
	out := []readable{}
	for _, g := range id.User.Grants {
		if g.Permission != client.PermissionRead && g.Permission != client.PermissionAdmin {
			continue
		}
		if g.Keyspace, _ = g.App(); g.Keyspace == client.AllKeyspaces {
			g.Keyspace = ""
		}
		out = append(out, readable{g.Keyspace, recordtext.Readable(g.Prefix)})
	}
	return out
}
