// Package web serves a page about a cluster: whether it is healthy, its nodes, its ranges on a map of the keyspaces, its
// functions and its jobs.
//
//	browser ──GET /────────────▶ page/ as one document (document.go)
//	        ──GET /cluster.json─▶ Page ──▶ the last answer, packed (view.go, ranges.go)
//	                                └─ asks the cluster, as any client does, at most every two seconds
//
// However many browsers ask, the node pays for one. Nobody waits longer than 80 ms for an answer that is newer than ten
// seconds: the last one is sent instead, with its age, and the next request gets the new one. When nobody asks,
// nothing is done.
//
// The page only reads. Keys and names are users' text: they are sent as JSON, and the script makes nothing but text of
// them. Its Content-Security-Policy allows this one script and style, and connections to this node alone. Who may see
// the page is decided by the server that mounts it.
package web
