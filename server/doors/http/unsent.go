package httpdoor

import (
	"net"
	"net/http"
	"slices"

	"github.com/locuskv/locus/internal/protocol/evictions"
)

// counting counts a response against the door's budget while it waits for its client (rule U36). Writes below partBytes
// are bounded by the number of requests.
type counting struct {
	http.ResponseWriter
	r *http.Request
	d *Door
}

func (c counting) Write(b []byte) (written int, err error) {
	if len(b) < partBytes {
		return c.ResponseWriter.Write(b)
	}
	account := c.d.writing.Open(func() {
		if conn, ok := c.r.Context().Value(connKey{}).(net.Conn); ok {
			c.d.o.Evictions.Report(conn.RemoteAddr(), evictions.Unsent)
			reset(conn)
		}
	})
	defer account.Close()
	account.Add(int64(max(len(b), 2*pageBytes))) // a scan or a watch also holds the pages that it has fetched ahead

	for part := range slices.Chunk(b, pageBytes) {
		n, err := c.ResponseWriter.Write(part)
		written += n
		if err != nil {
			return written, err
		}
		account.Add(0) // the client is slow at most, and not stalled
	}
	return written, nil
}

// Unwrap serves http.ResponseController.
func (c counting) Unwrap() http.ResponseWriter { return c.ResponseWriter }
