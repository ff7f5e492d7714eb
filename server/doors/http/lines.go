package httpdoor

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"strconv"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/text/recordtext"
)

const (
	// partBytes is how much of an answer is collected before it is sent.
	partBytes = 64 << 10
	// pageBytes is the size of the pages that a scan fetches. It holds two of them.
	pageBytes = 256 << 10
)

// scan writes the records of a span, each as a line.
func scan(ks *client.Keyspace, at client.Timestamp, w http.ResponseWriter, r *http.Request, p *parameters) error {
	span := pageOf(ks, p)
	at = snapshotOf(w, p, at, func() (client.Timestamp, error) { return ks.Fresh(r.Context(), span) })
	opts := append(asOf(at), client.Limit(p.count("limit")), client.PageBytes(pageBytes))
	if p.flag("reverse") {
		opts = append(opts, client.Reverse())
	}
	appendLine := recordtext.AppendExact
	if p.flag("tuple_keys") {
		appendLine = recordtext.AppendWithTuple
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
	opts = append(opts, client.OnTimestamp(func(at client.Timestamp) { setTimestamp(w, at) }))
	for item, err := range ks.Scan(r.Context(), span, opts...) {
		if err != nil {
			return out.fail(err)
		}
		out.part = appendLine(out.part, item.Key, item.Value, hlc.Timestamp(item.Timestamp), hlc.Timestamp(item.Expires))
		out.send(partBytes)
	}
	out.end()
	return nil
}

// keySource is the query of a URL or an object of a body.
type keySource interface {
	text(name string) (value string, given bool)
	bytes(name string) (value []byte, given bool)
	fail(format string, args ...any)
	refuse(err error)
}

// spanOf takes what chooses records: prefix, or start and end. Without these the span is the whole keyspace.
func spanOf(ks *client.Keyspace, s keySource) client.Span {
	prefix, begins := s.bytes("prefix")
	start, from := s.bytes("start")
	end, to := s.bytes("end")
	if !from && !to {
		return ks.Prefix(prefix)
	}
	if begins {
		s.fail("prefix can't be combined with start or end")
	}
	return ks.Span(start, end)
}

// pageOf is spanOf for a scan, which continues after the last key of the previous page, or in reverse before it.
func pageOf(ks *client.Keyspace, s keySource) client.Span {
	after, _ := s.bytes("after")
	before, _ := s.bytes("before")
	return spanOf(ks, s).After(after).Before(before)
}

// scopeOf returns the scope of a keyspace or of a table such as box:seats, and takes the partition, if one is given.
func scopeOf(ctx context.Context, db *client.DB, name string, s keySource) (tableclient.Scope, error) {
	partition, given := s.text("partition")
	if given && partition == "" {
		s.fail("partition is empty")
	}
	scope, err := tableclient.ScopeOf(ctx, db, name, partition)
	return scope, txops.Refuse(err)
}

// snapshotOf takes the parameter snapshot, with which a page is read at a timestamp that is fresh for all later pages too.
// That is not the default because it needs all of their ranges.
func snapshotOf(w http.ResponseWriter, p *parameters, at client.Timestamp, fresh func() (client.Timestamp, error)) client.Timestamp {
	if !p.flag("snapshot") {
		return at
	}
	if at == 0 {
		var err error
		if at, err = fresh(); err != nil {
			p.refuse(err)
			return 0
		}
	}
	setTimestamp(w, at)
	return at
}

// setTimestamp reports the timestamp of a read, so that any node can continue it.
func setTimestamp(w http.ResponseWriter, at client.Timestamp) {
	w.Header().Set("Locus-Timestamp", at.String())
}

// asOf returns the options of a read at a timestamp; 0 stands for the present.
func asOf(at client.Timestamp) []client.ReadOption {
	if at == 0 {
		return nil
	}
	return []client.ReadOption{client.AtTimestamp(at)}
}

// lines is a long answer, which is sent while it is made.
type lines struct {
	w     http.ResponseWriter
	r     *http.Request
	kind  string // the Content-Type; empty: JSON Lines
	part  []byte // not sent yet
	begun bool   // the status 200 is sent
}

func (l *lines) begin() {
	l.w.Header().Set("Content-Type", cmp.Or(l.kind, "application/x-ndjson"))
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

// abort breaks the connection.
//
// Rule U3: A response that fails halfway breaks its connection.
// Once the status 200 is out, a response cannot report an error. With HTTP/1.0 the end of the connection is the end of
// a response, so only a reset tells the client that there is more. Proxies that speak HTTP/1.0 to their servers pass it
// on. On a WebSocket, where the status comes last, that status reports the failure instead.
//
// Without it: an HTTP scan ends early after its status 200, and a script takes a part of the keyspace for all.
//
// Tests: in internal/suites/httpapi, TestFailedScanBreaksConnection, TestFailedScanBreaksTLSConnection.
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
