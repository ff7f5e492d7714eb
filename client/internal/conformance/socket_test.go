//go:build integration

package conformance

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"strings"
	"sync"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/assert"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/internal/protocol/callframe"
)

// relay connects a client's WebSocket to one of its own to the node, and applies faults to the requests in the frames.
// Frames that no fault holds back stay together in their message.
type relay struct {
	*proxies
	node             *cluster.Node
	client, upstream *websocket.Conn
	ended            chan struct{} // is closed when the node's socket has ended

	// mu also orders the messages to the client. It is locked before that of the proxies.
	mu     sync.Mutex
	prefix []byte               // of the node's latest message
	held   map[uint32]*heldCall // by id
	broken bool                 // the client's socket is closed
}

// heldCall is a request whose reply the client does not get in full.
type heldCall struct {
	fault    *fault // nil once it has happened
	passed   int    // bytes of the body that the client has got
	answered chan struct{}
}

// serveSocket relays a socket until the client's side ends, and reports whether the response is complete.
func (p *proxies) serveSocket(node *cluster.Node, w http.ResponseWriter, r *http.Request) bool {
	if p.isFrozen(node) {
		<-r.Context().Done()
		return false
	}
	header := http.Header{"Authorization": r.Header["Authorization"]}
	url := "http://" + node.Block().HTTP + r.RequestURI
	upstream, refusal, err := websocket.Dial(r.Context(), url, &websocket.DialOptions{HTTPHeader: header})
	if err != nil {
		if refusal != nil {
			w.WriteHeader(refusal.StatusCode)
		}
		return refusal != nil
	}

	// The server does not wait for a connection that it has handed over, so the relay is counted before that.
	p.relays.Add(1)
	defer p.relays.Done()
	client, err := websocket.Accept(w, r, nil)
	if err != nil {
		_ = upstream.CloseNow()
		return true
	}
	client.SetReadLimit(callframe.MaxMessage)
	upstream.SetReadLimit(callframe.MaxMessage)
	s := &relay{proxies: p, node: node, client: client, upstream: upstream}
	s.ended, s.held = make(chan struct{}), map[uint32]*heldCall{}
	p.relays.Go(s.passReplies)
	s.passRequests()
	return true
}

// passRequests reads the client's messages until its socket ends.
func (s *relay) passRequests() {
	delayed := false
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.breakClient()
		if !delayed {
			_ = s.upstream.CloseNow()
		}
	}()

	for !delayed {
		_, message, err := s.client.Read(s.t.Context())
		if err != nil {
			return
		}
		var out []byte
		for _, frame := range s.framesOf(message) {
			if len(frame.Head) == 0 { // a cancellation
				out = frame.Append(out)
				continue
			}
			r := requestOf(frame)
			s.usage.noteFrame(r)
			f := s.faultOf(s.node, r)
			delayed = delayed || f.Kind == "delay"
			if s.apply(f, frame, r) {
				out = frame.Append(out)
			}
		}
		if len(out) > 0 && s.send(out) != nil {
			return
		}
	}
}

// apply begins a fault, and reports whether the request goes to the node now.
func (s *relay) apply(f *fault, frame callframe.Frame, r *http.Request) bool {
	switch f.Kind {
	case "pass":
		s.mu.Lock()
		s.usage.noteReceiver(r.RequestURI, int(binary.BigEndian.Uint64(s.prefix)))
		s.mu.Unlock()
		if f.Await == "" {
			s.happen(s.t.Context(), f, s.node)
			return true
		}
		s.relays.Go(func() {
			s.happen(s.t.Context(), f, s.node)
			_ = s.send(frame.Append(nil)) // passReplies notices a failure
		})
	case "refuse":
		s.happen(s.t.Context(), f, s.node)
		body, _ := json.Marshal(f.refusal()) // it has only strings
		head := []byte("content-type: application/json")
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reply(callframe.Frame{ID: frame.ID, Status: uint16(f.Status), Head: head, Body: body}.Append(nil))
	case "ignore":
		s.happen(s.t.Context(), f, s.node)
	case "delay":
		// The request arrives later on the node's socket, which stays open as if the network had held it back.
		call := s.hold(frame.ID, nil)
		s.delay(func(ctx context.Context) error {
			if err := s.send(frame.Append(nil)); err != nil {
				return err
			}
			select {
			case <-call.answered:
			case <-s.ended:
			case <-ctx.Done():
			}
			return context.Cause(ctx)
		})
		s.happen(s.t.Context(), f, s.node)
	default:
		s.hold(frame.ID, f)
		return true
	}
	return false
}

func (s *relay) hold(id uint32, f *fault) *heldCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held[id] = &heldCall{fault: f, answered: make(chan struct{})}
	if s.broken {
		s.breakClient()
	}
	return s.held[id]
}

func (s *relay) send(message []byte) error {
	return s.upstream.Write(s.t.Context(), websocket.MessageBinary, message)
}

// passReplies reads the node's messages until its socket ends.
func (s *relay) passReplies() {
	defer close(s.ended)
	for {
		_, message, err := s.upstream.Read(s.t.Context())
		if err != nil || !assert.GreaterOrEqual(s.t, len(message), callframe.PrefixLen) {
			break
		}
		s.passMessage(message)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.breakClient()
	_ = s.upstream.CloseNow()
}

func (s *relay) passMessage(message []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prefix = message[:callframe.PrefixLen]
	var out []byte
	var due []*fault
	for _, frame := range s.framesOf(message[callframe.PrefixLen:]) {
		call := s.held[frame.ID]
		if call == nil {
			s.usage.noteReply(frame)
			out = frame.Append(out)
			continue
		}
		if frame.Status != 0 {
			delete(s.held, frame.ID)
			close(call.answered)
		}
		if call.fault == nil {
			continue
		}

		// The client gets the beginning of the body, and never the last frame.
		part := frame.Body[:min(len(frame.Body), call.fault.Bytes-call.passed)]
		call.passed += len(part)
		if len(part) > 0 {
			out = callframe.Frame{ID: frame.ID, Body: part}.Append(out)
		}
		if call.passed == call.fault.Bytes {
			due = append(due, call.fault)
			call.fault = nil
		} else if frame.Status != 0 {
			s.postpone(call.fault)
			due = append(due, &fault{Kind: "drop"})
		}
	}

	s.reply(out)
	for _, f := range due {
		s.happen(s.t.Context(), f, s.node)
		if f.Kind != "freeze" {
			s.breakClient()
		}
	}
}

// reply sends frames to the client. REQUIRES: mu is locked.
func (s *relay) reply(frames []byte) {
	message := append(bytes.Clone(s.prefix), frames...)
	_ = s.client.Write(s.t.Context(), websocket.MessageBinary, message) // passRequests notices a failure
}

// breakClient closes the client's socket, and leaves the faults that have not happened for later attempts. REQUIRES: mu
// is locked.
func (s *relay) breakClient() {
	s.broken = true
	for _, call := range s.held {
		if call.fault != nil {
			s.postpone(call.fault)
			call.fault = nil
		}
	}
	_ = s.client.CloseNow() // it may be closed already
}

func (s *relay) framesOf(message []byte) (frames []callframe.Frame) {
	for len(message) > 0 {
		frame, rest, err := callframe.Cut(message)
		if !assert.NoError(s.t, err) {
			break
		}
		frames, message = append(frames, frame), rest
	}
	return frames
}

// requestOf returns as much of a frame's request as faults can match.
func requestOf(frame callframe.Frame) *http.Request {
	first, headers, _ := strings.Cut(string(frame.Head), "\n")
	r := &http.Request{Header: http.Header{}}
	r.Method, r.RequestURI, _ = strings.Cut(first, " ")
	for line := range strings.SplitSeq(headers, "\n") {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Add(name, value)
	}
	return r
}
