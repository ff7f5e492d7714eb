package guest

import (
	"errors"

	"github.com/locuskv/locus/udf/internal/shape"
)

// Send lets the cluster call a function on another key, in whatever keyspace and range. The call takes effect exactly
// once, after that of the function that sends it, and only if that succeeds. Calls that are sent from one key to another
// run in the order in which they were sent.
//
// The sender does not wait, and gets no result. If the call fails, it is a task of its key from then on: it runs again, and
// is dead after 10 attempts ("locus task"). Its own calls may send others, up to 16 after each other.
//
// tx is that of a read-write function. Without an Option, the argument is JSON; Raw says otherwise. Send needs a cluster at
// version 2 ("locus upgrade finish").
func Send[In any](tx Tx, keyspace string, key []byte, function string, in In, options ...Option) error {
	s, ok := tx.(shape.Sender)
	if !ok {
		return errors.New("this transaction can't send calls to other keys")
	}
	codec := shape.Collect(options).Codec
	k, err := coderFor[In](codec)
	if err != nil {
		return errors.New("the argument of a call to function " + function + ": " + err.Error())
	}
	argument, err := k.Encode(in)
	if err != nil {
		return err
	}
	return s.Send(keyspace, key, function, codec, argument)
}

// Sends restricts the functions that a read-write function or a procedure may send messages to. Without any, it may
// send nothing.
func Sends(functions ...string) Option { return func(o *shape.Options) { o.Sends.Restrict(functions) } }
