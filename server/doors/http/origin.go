package httpdoor

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// checkOrigin refuses requests that the page of another website makes in the browser of someone on this machine.
//
// Rule U4: Other websites are kept out.
// The HTTP frontend refuses cross-origin requests and, without TLS, requests for any host name but localhost. A browser
// lets no page read the responses of another website. But a page can point the name of its own website at 127.0.0.1,
// and then this node is that website for the browser. The name is still in Host, so only addresses and localhost, which
// no website can own, are accepted there. With TLS the browser finds that the node's certificate is not for that name,
// and clients may come by the name of a load balancer.
//
// Without it: a page in a developer's browser points its own name at 127.0.0.1, and reads the data.
//
// Tests: in internal/suites/httpapi, TestOtherWebsitesAreKeptOut.
func (d *Door) checkOrigin(r *http.Request) error {
	if r.TLS == nil && !local(r.Host) {
		return &problem{http.StatusForbidden, "foreign_host", foreignHost}
	}
	if err := d.others.Check(r); err != nil {
		return errCrossOrigin
	}
	return nil
}

var errCrossOrigin = &problem{http.StatusForbidden, "cross_origin", "cross-origin browser requests are not allowed"}

// fromOtherSite reports whether another website has caused a request, other than by a link to the dashboard. A browser
// adds the credentials that it remembers to such requests, and even the duration of a GET can tell something about data.
func fromOtherSite(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	link := r.Method == http.MethodGet && r.URL.Path == "/" && r.Header.Get("Sec-Fetch-Dest") == "document"
	return (site == "cross-site" || site == "same-site") && !link
}

// foreignHost is the cause and the cure.
const foreignHost = "the request names a host other than localhost or an IP address: use one of these in the URL, " +
	"or serve HTTPS with --http-listen, as deploy/nginx/locus.conf expects"

// OnlyLocal returns a handler that refuses requests with the name of another website in Host, for what a node serves
// on loopback beside the door: its metrics, its profiles and its page tell much about the data.
func OnlyLocal(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !local(r.Host) {
			http.Error(w, foreignHost, http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// local says whether a Host header is localhost, an IP address, or empty, as with HTTP/1.0. Browsers always send one.
func local(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	_, err := netip.ParseAddr(host)
	return err == nil || host == "" || strings.EqualFold(host, "localhost")
}
