package redis

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/keys"
)

// Function is the name of the built-in function that runs a Request on a group.
const Function = "locus.redis"

// Request has one command, or those of a transaction. If its keys are in one group, it can be the argument of the function.
type Request struct {
	V3 bool // the version of the answers; see Answer
	// Pipelined says that the commands are no transaction, so that each is a change of its own. Each writes at most one key.
	Pipelined bool
	Watched   []Watched
	Commands  [][][]byte
}

// Watched is a key whose record must be the one that was written at a timestamp. Otherwise the transaction does nothing.
type Watched struct {
	Key     []byte
	Written uint64 // 0: the key must not exist
}

// MaxRequestBytes bounds an encoded request. A group takes half of it in one write.
const MaxRequestBytes = 2 * keys.MaxWriteBytes

// Flags at the beginning of a request. A node refuses those that it does not know.
const (
	flagV3        = 1
	flagPipelined = 2
)

// IsPipelined reports whether an encoded request is Pipelined.
func IsPipelined(b []byte) bool { return len(b) > 0 && b[0]&flagPipelined != 0 }

// ErrRequest says that a request has another form than this program knows.
var ErrRequest = errors.New("redis: the request can't be read: its sender may run a newer release")

// Keys returns the keys of the commands, and then the watched ones. REQUIRES: Lookup finds the commands, and their arity is right.
func (r *Request) Keys() (all [][]byte) {
	for _, args := range r.Commands {
		all = append(all, Lookup(args[0]).Keys(args)...)
	}
	for _, w := range r.Watched {
		all = append(all, w.Key)
	}
	return all
}

// MayWrite reports whether one of the commands writes, or is not known.
func (r *Request) MayWrite() bool {
	return slices.ContainsFunc(r.Commands, func(args [][]byte) bool {
		if len(args) == 0 {
			return true
		}
		c := Lookup(args[0])
		return c == nil || c.Writes
	})
}

// Encode encodes the request: the flags, then lists and byte strings, each after its length.
func (r *Request) Encode() []byte {
	n := 16
	for _, w := range r.Watched {
		n += len(w.Key) + 12
	}
	for _, args := range r.Commands {
		for _, arg := range args {
			n += len(arg) + 4
		}
	}
	b := make([]byte, 1, n)
	if r.V3 {
		b[0] = flagV3
	}
	if r.Pipelined {
		b[0] |= flagPipelined
	}
	b = binary.AppendUvarint(b, uint64(len(r.Watched)))
	for _, w := range r.Watched {
		b = binary.LittleEndian.AppendUint64(wire.AppendBytes(b, w.Key), w.Written)
	}
	b = binary.AppendUvarint(b, uint64(len(r.Commands)))
	for _, args := range r.Commands {
		b = binary.AppendUvarint(b, uint64(len(args)))
		for _, arg := range args {
			b = wire.AppendBytes(b, arg)
		}
	}
	return b
}

// DecodeRequest decodes a request, which shares the bytes of b.
func DecodeRequest(b []byte) (r Request, err error) {
	if len(b) > MaxRequestBytes {
		return r, Error(fmt.Sprintf("ERR the commands have %d bytes, and the limit is %d", len(b), MaxRequestBytes))
	}
	d := wire.NewReader(b, ErrRequest)
	flags := d.Byte()
	if flags&^(flagV3|flagPipelined) != 0 {
		return r, ErrRequest
	}
	r.V3, r.Pipelined = flags&flagV3 != 0, IsPipelined(b)
	for range d.Count(9) { // a length and a timestamp
		r.Watched = append(r.Watched, Watched{Key: d.Bytes(), Written: d.LittleUint64()})
	}
	for range d.Count(4) { // a count, and a name with its length
		args := make([][]byte, d.Count(1))
		for i := range args {
			args[i] = d.Bytes()
		}
		r.Commands = append(r.Commands, args)
	}
	if !d.Done() {
		return Request{}, ErrRequest
	}
	return r, nil
}

// Run runs the commands of a request one after another. A command that fails with an Error has this as its answer, and the
// others go on. Any other error ends all, and so does a value that is too long only for Locus: the caller must undo what was
// written.
//
// The result is nil if a watched key has changed. Otherwise Answers reads it.
func Run(tx Tx, r *Request) ([]byte, error) {
	changed := false
	for _, w := range r.Watched { // all, as one of another group is an error in any case
		now, err := tx.Record(w.Key)
		if err != nil {
			return nil, err
		}
		changed = changed || now.Written != w.Written
	}
	if changed {
		return nil, nil
	}
	result := []byte{}
	a := Answer{V3: r.V3}
	for _, args := range r.Commands {
		a.Bytes = a.Bytes[:0]
		if err := runOne(tx, args, &a); err != nil {
			own, ok := errors.AsType[Error](err)
			if !ok || len(r.Commands) > 1 && errors.As(err, new(limitError)) {
				return nil, err
			}
			a.Fail(own)
		}
		result = wire.AppendBytes(result, a.Bytes)
	}
	if len(r.Commands) == 0 {
		result = append(result, 0) // not empty, which means that a watched key has changed
	}
	return result, nil
}

func runOne(tx Tx, args [][]byte, a *Answer) error {
	var c *Command
	if len(args) > 0 {
		c = Lookup(args[0])
	}
	if c == nil {
		return ErrRequest
	}
	op, err := c.Prepare(args)
	if err != nil {
		return err
	}
	return op(tx, a)
}

var errAnswers = errors.New("redis: a node answered with something other than the results of the commands")

// Answers returns the answers in a result of Run, one for each command. ok is false if a watched key had changed.
func Answers(result []byte, commands int) (answers [][]byte, ok bool, err error) {
	if len(result) == 0 {
		return nil, false, nil
	}
	d := wire.NewReader(result, errAnswers)
	for range max(commands, 1) {
		answers = append(answers, d.Bytes())
	}
	if !d.Done() {
		return nil, false, errAnswers
	}
	return answers[:commands], true, nil
}
