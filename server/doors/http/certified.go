package httpdoor

import (
	"net/http"
	"time"
)

var errNoCertificate = &problem{http.StatusForbidden, "certificate_required", "a client certificate signed by the cluster's CA is required: curl --cert FILE --key FILE"}

// OnlyCertified returns a handler for a port with TLS that other machines can reach: clients with a certificate get all,
// and others only the paths that are open. REQUIRES: the server verifies the certificates that it is shown.
func OnlyCertified(all http.Handler, open map[string]http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
			all.ServeHTTP(w, r)
			return
		}
		// Strangers hold no connection: neither with further requests, nor with a body that never ends.
		w.Header().Set("Connection", "close")
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(time.Second))
		if open[r.URL.Path] == nil {
			writeError(w, errNoCertificate)
			return
		}
		open[r.URL.Path](w, r)
	})
}
