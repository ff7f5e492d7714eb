package client

import (
	"bytes"
	"cmp"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// Send calls the function's active version on a key, shortly after tx has committed and exactly once. If tx does not
// commit, nothing is called. The messages of one transaction to one key run in order, unless they call a procedure. A
// call that fails becomes a task on its key, and is retried.
//
// A transaction can send 1,000 messages, which count as its writes. It needs the permission to execute the function on
// the key, and cluster version 14. Transact reports invalid arguments.
func (f Func[In, Out]) Send(tx *Tx, to Key, in In) {
	argument, err := encode(f.o.codec, in)
	if f.o.version != 0 {
		err = &InvalidArgumentError{Reason: "a message calls the active version of a function: make the Func without Version"}
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if err == nil {
		err = tx.addMessage(to, &locuspb.Message{Function: f.name, Argument: bytes.Clone(argument), Codec: uint32(wireCodecs[f.o.codec])})
	}
	tx.fail(err)
}

// addMessage sets the key of a message, and adds it to the commit.
func (tx *Tx) addMessage(to Key, m *locuspb.Message) (err error) {
	m.Key, err = tx.encode(to)
	if err = cmp.Or(err, checkFunction(m.Function), checkArgument(m.Function, m.Argument), message.CheckLater(m)); err != nil {
		return err
	}
	tx.request.Messages = append(tx.request.Messages, m)
	tx.size += m.SizeVT() + keys.WriteOverhead
	return tx.checkSize()
}
