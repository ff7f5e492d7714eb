package httpdoor

import (
	"net/http"
	"time"

	"github.com/locuskv/locus/server/doors"
)

var errNoCertificate = &problem{http.StatusForbidden, "certificate_required", "a client certificate signed by the cluster's CA is required: curl --cert FILE --key FILE"}

// OnlyIdentified returns a handler for a port with TLS that other machines can reach. Requests with a certificate or a
// valid token go to all, and others get only the paths that are open.
// REQUIRES: the server verifies the certificates that it is shown.
func OnlyIdentified(a doors.Authority, all http.Handler, open map[string]http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
			all.ServeHTTP(w, r)
			return
		}
		caller, err := authenticate(a, r)
		if err == nil {
			all.ServeHTTP(w, r)
			return
		}
		// Strangers hold no connection: neither with further requests, nor with a body that never ends.
		w.Header().Set("Connection", "close")
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(time.Second))
		switch {
		case open[r.URL.Path] != nil:
			open[r.URL.Path](w, r)
		case !a.AcceptsTokens():
			audit(r, caller, err)
			writeError(w, r, errNoCertificate)
		case fromOtherSite(r): // a challenge would let that site make the browser ask for a token
			writeError(w, r, errCrossOrigin)
		default:
			refuse(w, r, caller, err)
		}
	})
}
