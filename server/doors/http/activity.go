package httpdoor

import (
	"net/http"

	"github.com/locuskv/locus/client"
)

func listActivity(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	user, _ := p.text("user")
	kind, _ := p.text("kind")
	f := client.ActivityFilter{Owner: user, Kind: client.ActivityKind(kind), Limit: p.count("limit")}
	if err := p.end(); err != nil {
		return err
	}
	report, err := db.Activities(r.Context(), f)
	return respond(w, report, err)
}

func endActivity(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	id, _ := p.text("id")
	if id == "" {
		p.fail("the parameter id is required")
	}
	if err := p.end(); err != nil {
		return err
	}
	result, err := db.EndActivities(r.Context(), id)
	return respond(w, result, err)
}
