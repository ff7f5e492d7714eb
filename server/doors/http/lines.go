package httpdoor

import (
	"net"
	"net/http"
	"strconv"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/recordtext"
)

const (
	// partBytes is how much of an answer is collected before it is sent.
	partBytes = 64 << 10
	// pageBytes is the size of the pages that a scan fetches. It holds two of them, so 1,024 scans take 512 MiB.
	pageBytes = 256 << 10
)

// scan writes the records of a span, each as a line.
func scan(ks *client.Keyspace, w http.ResponseWriter, r *http.Request, p *parameters) error {
	span := spanOf(ks, p)
	opts := []client.ReadOption{client.Limit(p.count("limit")), client.PageBytes(pageBytes)}
	if p.flag("reverse") {
		opts = append(opts, client.Reverse())
	}
	if err := p.end(); err != nil {
		return err
	}
	out := &lines{w: w, r: r}
	if r.Method == http.MethodHead {
		_, err := ks.Info(r.Context())
		if err == nil {
			out.begin()
		}
		return err
	}
	for item, err := range ks.Scan(r.Context(), span, opts...) {
		if err != nil {
			return out.fail(err)
		}
		out.part = recordtext.AppendExact(out.part, item.Key, item.Value, hlc.Timestamp(item.Timestamp), hlc.Timestamp(item.Expires))
		out.send(partBytes)
	}
	out.end()
	return nil
}

// spanOf takes the parameters that choose records: prefix, or start and end, and the last key of the page before, which is
// after or, with reverse, before.
func spanOf(ks *client.Keyspace, p *parameters) client.Span {
	prefix, begins := p.bytes("prefix")
	start, from := p.bytes("start")
	end, to := p.bytes("end")
	after, _ := p.bytes("after")
	before, _ := p.bytes("before")
	span := ks.Prefix(prefix)
	if from || to {
		span = ks.Span(start, end)
	}
	if begins && (from || to) {
		p.fail("prefix can't be combined with start or end")
	}
	return span.After(after).Before(before)
}

// lines is an answer of many lines, which is sent while it is made.
type lines struct {
	w     http.ResponseWriter
	r     *http.Request
	part  []byte // not sent yet
	begun bool   // the status 200 is sent
}

func (l *lines) begin() {
	l.w.Header().Set("Content-Type", "application/x-ndjson")
	l.begun = true
}

// send sends what was collected, once it has a number of bytes.
func (l *lines) send(least int) {
	if len(l.part) < least {
		return
	}
	if !l.begun {
		l.begin()
	}
	if l.r.Context().Err() != nil { // the caller may have lost the permission for what was fetched ahead
		l.abort()
	}
	if _, err := l.w.Write(l.part); err != nil {
		l.abort()
	}
	l.part = l.part[:0]
}

// end completes the answer.
func (l *lines) end() {
	if !l.begun {
		l.w.Header().Set("Content-Length", strconv.Itoa(len(l.part)))
	}
	l.send(0)
}

// fail ends an answer that can't be completed. If nothing was sent yet, the answer becomes the error.
func (l *lines) fail(err error) error {
	if l.begun {
		audit(l.r, CallerOf(l.r), err)
		l.abort()
	}
	return err
}

// abort breaks the connection. The status 200 is out, and if the answer just ended, the client would take a part of the
// records for all of them (rule U3 of the design of doors).
//
// With HTTP/1.0 the end of the connection is the end of an answer, so only a reset tells that there is more. Proxies
// that speak HTTP/1.0 to their servers pass it on.
func (l *lines) abort() {
	if !l.r.ProtoAtLeast(1, 1) {
		if c, _, err := http.NewResponseController(l.w).Hijack(); err == nil {
			reset(c)
		}
	}
	panic(http.ErrAbortHandler)
}

// reset closes a connection in a way that the other side sees as a failure.
func reset(c net.Conn) {
	c = socketOf(c) // closing a TLS connection would announce a regular end
	if tcp, ok := c.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // the connection is closed in any case
	}
	_ = c.Close()
}
