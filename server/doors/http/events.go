package httpdoor

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"
)

const eventsType = "text/event-stream"

// A client that wants to notice a frozen node soon sends heartbeatHeader. The response repeats it with the interval.
const (
	heartbeatHeader   = "Locus-Heartbeat"
	frequentHeartbeat = time.Second
)

// heartbeatsOf returns the ticks at which the stream of a request carries a heartbeat.
func heartbeatsOf(r *http.Request, usual time.Duration) <-chan time.Time {
	if r.Header.Get(heartbeatHeader) != "" {
		return time.Tick(min(usual, frequentHeartbeat))
	}
	return time.Tick(usual)
}

// isEventSource reports whether a request is a stream of a client that follows the standard of server-sent events. Such a
// client reconnects when a stream ends, but gives up for good after any status other than 200.
func isEventSource(r *http.Request) bool {
	return r.Method == http.MethodGet && (strings.HasPrefix(r.URL.Path, watchPath) || strings.HasPrefix(r.URL.Path, subscribePath)) &&
		strings.Contains(strings.ToLower(strings.Join(r.Header.Values("Accept"), ",")), eventsType)
}

// events is an answer of server-sent events (HTML Living Standard, section 9.2). Clients discard an incomplete event, so
// unlike lines it may end anywhere.
type events struct {
	w    http.ResponseWriter
	part []byte // not sent yet
	// added is the id of the last event in part, and sent that of the last one that the client can have.
	added, sent string
}

// lastEventID returns the id after which a request resumes; empty if there is none. A browser can't set the header of its
// first request. It adds the header to the same URL when it reconnects.
func lastEventID(r *http.Request) string {
	return cmp.Or(r.Header.Get("Last-Event-ID"), r.URL.Query().Get("last_event_id"))
}

func beginEvents(w http.ResponseWriter, r *http.Request) *events {
	h := w.Header()
	h.Set("Content-Type", eventsType)
	h.Set("X-Accel-Buffering", "no") // otherwise nginx holds events back until its buffer is full
	h.Set("Connection", "close")     // no later request may use a connection that cutOff may close
	if r.Header.Get(heartbeatHeader) != "" {
		h.Set(heartbeatHeader, frequentHeartbeat.String())
	}
	id := lastEventID(r)
	if strings.ContainsAny(id, "\r\n") { // it would add fields of its own
		id = ""
	}
	return &events{w: w, added: id, sent: id}
}

// add collects an event. Its data is one line, because JSON escapes line ends.
func (e *events) add(name, id string, data any) {
	e.part = append(e.part, "event: "+name+"\n"...)
	if id != "" {
		e.part = append(e.part, "id: "+id+"\n"...)
		e.added = id
	}
	e.part = append(appendJSON(append(e.part, "data: "...), data), "\n\n"...)
}

// heartbeat collects a comment, which clients ignore. httpx-sse would take a blank line after it for an event.
func (e *events) heartbeat() { e.part = append(e.part, ": heartbeat\n"...) }

// flush sends what was collected. An error means that the client has gone, or has stopped reading.
func (e *events) flush() error {
	_, err := e.w.Write(e.part)
	e.sent = e.added
	if e.part = e.part[:0]; cap(e.part) > 2*partBytes {
		e.part = nil // an idle stream does not keep the room of its largest event
	}
	if err != nil {
		return err
	}
	return http.NewResponseController(e.w).Flush()
}

// fail drops what was not sent, which the caller may have lost the permission for, and sends the last event of a stream.
// That repeats the client's position: by the standard, a first event without an id erases it (rule U16).
func (e *events) fail(err error) {
	e.part = fmt.Appendf(e.part[:0], "retry: %d\n", 1000*retryAfter(err))
	e.add("failure", e.sent, failureWithStatus(err))
	_ = e.flush() // a client that has gone needs no answer
}

func failureWithStatus(err error) any {
	return struct {
		failure
		Status int `json:"status"`
	}{failureOf(err), problemOf(err).status}
}
