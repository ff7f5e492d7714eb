package httpdoor

import (
	"net/http"
	"net/url"
	"strconv"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/calltrace"
)

// storeHeader names the store of the node that sends a response, so that a client can relate hints to its own addresses.
const storeHeader = "Locus-Store"

// hinting adds a hint to a response if another node has served the request, so that the client can send the next one
// there. Every node serves every request, so a client that ignores a hint, or follows an old one, only loses a hop.
type hinting struct {
	http.ResponseWriter
	own   ids.StoreID
	trace *calltrace.Trace // nil once the response has begun
}

// withHints returns a writer that adds the hint, and a request whose operations are traced for it.
func (d *Door) withHints(w http.ResponseWriter, r *http.Request) (http.ResponseWriter, *http.Request) {
	trace := calltrace.From(r.Context()) // a request on a socket has one
	if trace == nil {
		trace = new(calltrace.Trace)
		r = r.WithContext(calltrace.With(r.Context(), trace))
	}
	return &hinting{w, d.o.Store, trace}, r
}

func (h *hinting) WriteHeader(status int) {
	h.begin()
	h.ResponseWriter.WriteHeader(status)
}

func (h *hinting) Write(b []byte) (int, error) {
	h.begin()
	return h.ResponseWriter.Write(b)
}

// Unwrap serves http.ResponseController.
func (h *hinting) Unwrap() http.ResponseWriter { return h.ResponseWriter }

func (h *hinting) begin() {
	if h.trace == nil {
		return
	}
	store, field := h.trace.Route()
	h.trace = nil
	if store == 0 || store == h.own {
		return
	}
	h.Header().Set("Locus-Leaseholder", formatStore(store))
	if field != "" {
		h.Header().Set("Locus-Partition-Field", url.PathEscape(field))
	}
}

func formatStore(id ids.StoreID) string { return strconv.FormatUint(uint64(id), 10) }
