package redisdoor

import (
	"strings"
	"time"

	"github.com/locuskv/locus/internal/structures/redis"
)

const (
	// shortBytes is below the smallest TCP segment and the buffers of clients. A transmission that is shorter, and ends
	// with a command, was not cut off from further commands.
	shortBytes = 512
	// quietTime is the silence after which a longer transmission is complete. TCP repeats a segment after 200 ms.
	quietTime = 250 * time.Millisecond
	// glanceTime is enough to read bytes that have already arrived.
	glanceTime = time.Millisecond
)

// pipeline is the state of the commands that a client has sent without waiting for a reply. Clients repeat these as a
// whole (rule U16): go-redis if the first reply is TRYAGAIN, redis-py if any is NOAUTH, and both if the connection
// closes. The protocol does not mark the end of a pipeline, so the door infers it from shortBytes and quietTime. It may
// take several pipelines for one, which is safe.
type pipeline struct {
	open    bool          // further commands may belong to it
	wrote   bool          // one of its commands may have written
	noAuth  error         // refuses its further commands, even if the credentials become valid meanwhile
	delayed time.Duration // how long its commands have waited at the rate limit
	drained int64         // source.received when no byte was last waiting between two commands
	idle    time.Time     // since when the door waits for the next command

	overLimit   error // the reply with which the rate limit has refused its last command; nil if it has not
	overLimitAt time.Time
}

// unfinished reports whether closing the connection could make the client repeat a write.
func (p *pipeline) unfinished() bool { return p.open && p.wrote }

// awaitCommand waits for the first byte of a command, and notes whether that begins a new pipeline.
func (c *conn) awaitCommand() error {
	p := &c.pipeline
	if c.in.in.Buffered() == 0 {
		p.open = p.open && c.src.received-p.drained >= shortBytes
		p.drained, p.idle = c.src.received, time.Now()
		if err := c.peek(betweenCommands); err != nil {
			return err
		}
		p.open = p.open && time.Since(p.idle) < quietTime
		c.doubt.review(c.begun, p.open)
	}
	if !p.open {
		*p = pipeline{open: true, drained: p.drained}
	}
	if c.stopping.Load() && !p.wrote {
		return errEnded
	}
	return nil
}

// endsPipeline reports whether the command that was read last is the last of its pipeline. It may wait for quietTime.
func (c *conn) endsPipeline() bool {
	p := &c.pipeline
	c.joinBacklog()
	if p.open && c.in.in.Buffered() == 0 {
		p.idle = time.Now()
		p.open = c.src.received-p.drained >= shortBytes && c.peek(untilQuiet) == nil
	}
	return !p.open
}

// joinBacklog makes the commands that have arrived during a wait at the rate limit part of the pipeline, because they have
// waited too. Otherwise each of them could wait anew: with TLS, a read returns only what the client has sent in one write.
// The same holds for those that have arrived before a write's outcome was found to be unknown.
// REQUIRES: the last command was not answered yet.
func (c *conn) joinBacklog() {
	waited := c.pipeline.delayed > 0 || c.doubt.lasts()
	if c.pipeline.open && waited && c.in.in.Buffered() == 0 {
		_ = c.peek(atAGlance) // an error of the connection comes again
	}
}

// peek waits until a byte has arrived.
func (c *conn) peek(w wait) error {
	c.src.wait = w
	_, err := c.in.in.Peek(1)
	c.src.wait = withinCommand
	return err
}

// safeReply returns the reply to a command that has failed. If its usual word would make a client repeat commands that may
// write, it begins with ERR instead. A command on a goroutine of its own always has others around it.
func (c *conn) safeReply(p *pending, err error) redis.Error {
	usual, concurrent := errorOf(err), p.done != nil
	switch word, reason, _ := strings.Cut(string(usual), " "); {
	case word == "TRYAGAIN" && (concurrent || !c.endsPipeline()):
		return redis.Error("ERR try again: " + reason)
	case word == "NOAUTH" && concurrent:
		return redis.Error("ERR " + reason)
	case word == "NOAUTH":
		c.pipeline.noAuth = err
		c.endsPipeline() // so that the next pipeline is judged by itself
		if c.pipeline.wrote {
			return redis.Error("ERR " + reason)
		}
	}
	return usual
}
