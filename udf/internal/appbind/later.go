package appbind

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/text/duration"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/shape"
)

// taskIDLen is the length of a task's ID. The ID of a later call is the base64 of its task's ID, its home, and the home
// of the call that has made it. It does not name the app, so it stays valid in a restored copy.
const taskIDLen = 24

// earlyPrefix begins the ID of a later call that was made before the cluster supported cancellations. Its message has no
// ID for the task, because a node of an earlier release would ignore that.
const earlyPrefix = "~"

// later sends a call of a procedure of the same module to its home, and returns its ID.
func (r *Run) later(tx txn.Tx, op *txops.Op) (_ json.RawMessage, err error) {
	m := txn.Message{
		Keyspace: r.b.app,
		Function: appfmt.Resolve(r.b.app, op.Function),
		Argument: op.Argument,
		Later:    true,
	}
	app, name, _ := appfmt.Split(m.Function)
	codec, known := r.b.procedures[name]
	if app != r.b.app || !known {
		return nil, invalidCall(name, "the app has no such procedure")
	}

	m.Raw = codec == shape.CodecRaw
	if m.Argument == nil {
		m.Argument = []byte("null")
	}
	if m.Delay, err = duration.Parse(cmp.Or(op.Delay, "0s")); err != nil {
		return nil, invalidCall(name, "its delay: "+err.Error())
	}
	target := r.b.definition.Function(name)
	if m.Key, err = appdef.Home(target.Partition, m.Argument); err != nil {
		return nil, invalidCall(name, err.Error())
	}

	// A confined function must not get around its confinement by calling one that reaches more.
	sharesMore := slices.ContainsFunc(target.Shared, func(name string) bool { return !r.b.reaches(name) })
	reachesMore := !target.Confined() || !bytes.Equal(m.Key, r.partition) || sharesMore
	if r.b.Confined() && reachesMore {
		return nil, denied(`it can call %q only if that is confined to the same partition, `+
			`and if it declares in "shared" all that %q does`, name, name)
	}

	// The time keeps the tasks of a home in the order of their creation.
	m.Task = make([]byte, taskIDLen)
	binary.BigEndian.PutUint64(m.Task, uint64(time.Now().UnixNano()))
	rand.Read(m.Task[8:])
	id := base64.RawURLEncoding.EncodeToString(slices.Concat(m.Task, m.Key, r.home))
	if r.noCancels {
		id = earlyPrefix + id
		m.Task = nil
	}
	return []byte(`{"id":"` + id + `"}`), txn.Send(tx, m)
}

// cancel marks a later call as canceled, and sends the message that deletes its task and the mark (rule Q12).
func (r *Run) cancel(tx fulltx.Wrapped, id string) error {
	if strings.HasPrefix(id, earlyPrefix) {
		const reason = "the later call cannot be canceled, because it was made before the cluster's upgrade had finished"
		return &txops.Refusal{Code: txops.CodeInvalid, Message: reason}
	}
	decoded, err := base64.RawURLEncoding.DecodeString(id)
	home, sender, ok := tuple.Cut(decoded[min(len(decoded), taskIDLen):], 1)
	if err != nil || !ok || len(sender) == 0 {
		return &txops.Refusal{Code: txops.CodeInvalid, Message: fmt.Sprintf("%.100q is not the ID of a later call", id)}
	}
	if r.b.Confined() && !bytes.Equal(home, r.partition) {
		return denied("it can cancel only the later calls of its own partition")
	}

	task := decoded[:taskIDLen]
	mark := txn.Write{Keyspace: r.b.app, Key: appfmt.CancelMark(home, task), Value: []byte{}, ByTable: true}
	if err := tx.Write(mark); err != nil {
		return err
	}
	return txn.Send(tx, txn.Message{
		Keyspace: r.b.app,
		Key:      sender,
		Function: appfmt.Name(r.b.app, r.b.Name), // it is not called, but every message must name a function
		Argument: home,
		Raw:      true,
		Task:     task,
		Cancel:   true,
	})
}

func invalidCall(name, reason string) error {
	return &txops.Refusal{Code: txops.CodeInvalid, Message: fmt.Sprintf("the later call of %.100q: %s", name, reason)}
}
