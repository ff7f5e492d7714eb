package redis

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/locuskv/locus/internal/keys"
)

// Function is the name of the built-in function that runs a Request on a group.
const Function = "locus.redis"

// Request has one command, or those of a transaction. If its keys are in one group, it can be the argument of the function.
type Request struct {
	V3       bool // the version of the answers; see Answer
	Watched  []Watched
	Commands [][][]byte
}

// Watched is a key whose record must be the one that was written at a timestamp. Otherwise the transaction does nothing.
type Watched struct {
	Key     []byte
	Written uint64 // 0: the key must not exist
}

// MaxRequestBytes bounds an encoded request. A group takes half of it in one write.
const MaxRequestBytes = 2 * keys.MaxWriteBytes

// Flags at the beginning of a request. A node refuses those that it does not know.
const flagV3 = 1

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
	b = binary.AppendUvarint(b, uint64(len(r.Watched)))
	for _, w := range r.Watched {
		b = binary.LittleEndian.AppendUint64(appendBytes(b, w.Key), w.Written)
	}
	b = binary.AppendUvarint(b, uint64(len(r.Commands)))
	for _, args := range r.Commands {
		b = binary.AppendUvarint(b, uint64(len(args)))
		for _, arg := range args {
			b = appendBytes(b, arg)
		}
	}
	return b
}

func appendBytes(b, s []byte) []byte { return append(binary.AppendUvarint(b, uint64(len(s))), s...) }

// DecodeRequest decodes a request, which shares the bytes of b.
func DecodeRequest(b []byte) (r Request, err error) {
	if len(b) > MaxRequestBytes {
		return r, Error(fmt.Sprintf("ERR the commands have %d bytes, and the limit is %d", len(b), MaxRequestBytes))
	}
	d := decoder{rest: b}
	flags := d.take(1)
	if d.bad || flags[0]&^flagV3 != 0 {
		return r, ErrRequest
	}
	r.V3 = flags[0]&flagV3 != 0
	for range d.count() {
		w := Watched{Key: d.bytes()}
		if at := d.take(8); !d.bad {
			w.Written = binary.LittleEndian.Uint64(at)
		}
		r.Watched = append(r.Watched, w)
	}
	for range d.count() {
		n := d.count()
		args := make([][]byte, n)
		for i := range args {
			args[i] = d.bytes()
		}
		r.Commands = append(r.Commands, args)
	}
	if d.bad || len(d.rest) > 0 {
		return Request{}, ErrRequest
	}
	return r, nil
}

// decoder reads a request. After the first fault, bad is set and everything is empty.
type decoder struct {
	rest []byte
	bad  bool
}

func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.bad, d.rest = true, nil
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

// count reads the length of a list or a byte string. Each element takes at least a byte, which bounds the memory for it.
func (d *decoder) count() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n > uint64(len(d.rest)-size) {
		d.bad, d.rest = true, nil
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) bytes() []byte { return d.take(d.count()) }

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
		result = appendBytes(result, a.Bytes)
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

// Answers returns the answers in a result of Run, one for each command. ok is false if a watched key had changed.
func Answers(result []byte, commands int) (answers [][]byte, ok bool, err error) {
	if len(result) == 0 {
		return nil, false, nil
	}
	d := decoder{rest: result}
	for range max(commands, 1) {
		answers = append(answers, d.bytes())
	}
	if d.bad || len(d.rest) > 0 {
		return nil, false, errors.New("redis: a node answered with something other than the results of the commands")
	}
	return answers[:commands], true, nil
}
