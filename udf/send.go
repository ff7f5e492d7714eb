package udf

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Sender is an optional part of a StoreTx that lets a function send calls to other keys:
//
//	// Send sends a call to a key of a keyspace. It takes effect if the sending call does.
//	Send(keyspace string, key []byte, function string, codec Codec, argument []byte) error
type Sender = shape.Sender

var errNoSender = &api.InvalidArgumentError{Reason: "this transaction can't send calls to other keys"}

// Send lets the cluster call a function on another key, in whatever keyspace and range. The call takes effect exactly
// once, after the sending call and only if that succeeds. Calls that are sent from one key to another run in the order
// in which they were sent.
//
// The sender does not wait, and gets no result. If the call fails, it becomes a task on its key, which is dead after 10
// attempts ("locus task"). A sent call may send further calls, up to a depth of 16.
//
// tx must belong to a read-write function. Without an Option, the argument is JSON; Raw and Proto say otherwise. Send
// needs a cluster at version 2 ("locus upgrade finish").
func Send[In any](tx Tx, keyspace string, key []byte, function string, in In, options ...Option) error {
	s, ok := tx.(Sender)
	if !ok {
		return errNoSender
	}
	codec := shape.Collect(options).Codec
	k, err := coderOf[In](codec)
	if err != nil {
		return &api.InvalidArgumentError{Reason: "the argument of a call to function " + function + ": " + err.Error()}
	}
	argument, err := k.Encode(in)
	if err != nil {
		return err
	}
	return s.Send(keyspace, key, function, codec, argument)
}

// Send implements Sender.
func (t *storeTx) Send(keyspace string, key []byte, function string, codec Codec, argument []byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failed != nil {
		return t.failed
	}
	s, ok := t.tx.(Sender)
	if !ok {
		return errNoSender
	}
	t.failed = s.Send(keyspace, key, function, codec, argument)
	return t.failed
}

// Sends restricts the functions that a read-write function or a procedure may send messages to. Without any, it may
// send nothing.
func Sends(functions ...string) Option { return func(o *shape.Options) { o.Sends.Restrict(functions) } }

// Send sends a call that the function may send. Its size counts as written.
func (g *Guard) Send(keyspace string, key []byte, function string, codec Codec, argument []byte) error {
	s, ok := g.tx.(Sender)
	if !ok {
		return errNoSender
	}
	if err := g.maySend(function, len(key)+len(argument)); err != nil {
		return err
	}
	return s.Send(keyspace, key, function, codec, argument)
}

func (g *Guard) maySend(function string, n int) error {
	if !g.can.Sends.Allows(function) {
		e := &api.PermissionError{Function: g.function, Action: "send", Key: []byte(function[:min(len(function), maxDeniedKey)])}
		for _, f := range g.can.Sends.Functions {
			e.Prefixes = append(e.Prefixes, []byte(f))
		}
		return e
	}
	return g.count("written", &g.writes, g.maxWrites, n)
}
