package httpdoor

import (
	"context"
	"net/http"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/doors"
)

// maxSockets is how many WebSockets one user can have on a node. Further clients use HTTP.
const maxSockets = 1024

var errNoUpgrade = &problem{http.StatusUpgradeRequired, "upgrade_required", "this path takes only a WebSocket; " +
	"a proxy must pass on the headers Upgrade and Connection, as deploy/nginx/locus.conf does"}

// serveSocket upgrades a request, and serves the socket until it ends.
func (d *Door) serveSocket(w http.ResponseWriter, r *http.Request) {
	// Each request on the socket is guarded by itself, so its context derives from that of r, and not from that of the
	// guard below. The context names no connection, because doors.Gone cannot see a close behind unread messages.
	upgrade := r.WithContext(context.WithValue(r.Context(), connKey{}, nil))
	d.guard(w, r, func(r *http.Request) error {
		if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
			return errNoUpgrade
		}
		// A page of any website can read the replies on its socket, so the upgrade is checked like a write (rule U4).
		asWrite := &http.Request{Method: http.MethodPost, Host: r.Host, Header: r.Header, URL: r.URL, TLS: r.TLS}
		if err := d.checkOrigin(asWrite); err != nil {
			return err
		}

		caller := CallerOf(r)
		by := doors.ClaimantOf(caller)
		if err := d.socketCount.Take(by, 1); err != nil {
			return err
		}
		defer d.socketCount.Give(by.Owner, 1)
		if !d.sockets.Serve(w, upgrade, by, caller.Check) {
			return client.ErrClosed
		}
		return nil
	})
}

// routeFromSocket serves a request that has come on a socket.
func (d *Door) routeFromSocket(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path == "":
		writeError(w, r, invalid(`the first line must be like "GET /v1/tables", without an HTTP version or \r`))
	case strings.HasPrefix(r.URL.Path, watchPath), strings.HasPrefix(r.URL.Path, subscribePath):
		writeError(w, r, invalid("a stream of events needs a connection of its own, not a WebSocket"))
	default:
		d.route(w, r)
	}
}
