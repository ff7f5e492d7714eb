// Package web serves the dashboard: the health of a cluster, graphs of its last hour, its nodes, ranges, functions and
// jobs, a page for each app, a key browser and a query box.
//
//	browser ──GET /──────────────▶ page/ as one document (document.go)
//	        ──GET /cluster.json──▶ Page ──▶ the last answer, packed (state.go, ranges.go)
//	                                 └─ asks the cluster, as any client does, at most every two seconds
//	        ──GET /history.json──▶ the samples of all nodes (history.go)
//	        ──GET /readable.json─▶ the keyspaces and prefixes to suggest (readable.go)
//	        ──GET /app.json──────▶ the apps, or the state, errors and tasks of one (app.go)
//	        ──/v1/…──────────────▶ the HTTP API, which is not in this package (page/api.js)
//
// However many browsers ask for cluster.json, the node pays for one. Nobody waits longer than 80 ms for an answer that is
// newer than ten seconds: the last one is sent instead, with its age, and the next request gets the new one. When nobody
// asks, nothing is done.
//
// The page only reads. This package serves no records: the browser requests them from the HTTP API with the viewer's
// credentials, and app.json is read with those too, so the page can show nothing that the commands could not.
// Keys, values and names are users' text, and the script makes nothing but text of them. Its Content-Security-Policy
// allows this one script and style, no HTML from strings, and connections to this node alone.
//
// Who may see the page is decided by the server that mounts it.
package web
