package jobeval

import (
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Cancel evaluates a message to a key that cancels a later call.
//
// Rule Q12: A later call does not commit after its cancellation has.
// A transaction cannot write a task, which may be in another range or still in its sender's outbox. So it writes a mark,
// an ordinary key in the task's partition, and a task does not commit while its mark exists or is locked. It also sends
// a message, which deletes the task and the mark in one entry. That message goes to the call's sender first, and from
// there to the task's key. It therefore arrives after the call (rule Q2), and a task that it does not find has ended.
//
// Without it: a call that is due runs before the message arrives. Or the message overtakes the call, and finds no task.
//
// Tests: TestQ12….
func (e Eval) Cancel(key []byte, m *locuspb.Message) error {
	// Only the message to the sender names the task's key. It is passed on even if both keys are the same, because the
	// call waits in the outbox while its range has no room for tasks.
	if len(m.Argument) > 0 {
		home := slices.Concat(key[:keys.Layout{}.HeaderLen()], m.Argument)
		next := &locuspb.Message{Key: home, Function: m.Function, Task: m.Task, Cancel: true}
		e.Emit(Effects{Sent: []*locuspb.Message{next}}, key, Cause{})
		return nil
	}

	mark := appfmt.CancelMark(key, m.Task)
	if err := e.MayWrite(mark); err != nil {
		return err
	}
	task, err := e.Record(keyrecord.Task, key, m.Task)
	if err != nil {
		return e.Fail(err)
	}
	if task != nil {
		e.DropRecord(task)
	}
	e.Emit(Effects{Writes: []entry.DataWrite{{Key: mark, Delete: true}}}, key, Cause{})
	return nil
}
