package rangerun

import (
	"time"

	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

const (
	// taskBytes is the size of the records of a task. Evaluating the columns of one cell takes less time than creating,
	// encoding and merging an accumulator, so several cells share one.
	taskBytes = 8 << 20
	// maxHeldBytes is the size at which a task ends if its records have to be in memory.
	maxHeldBytes = 3 << 20
	// maxQueued bounds the tasks that wait for an earlier one to finish.
	maxQueued = 64
	// A function that takes slowBatch for one batch gets no larger blocks, so that it can be stopped within a cell.
	slowBatch = workTime / 16
)

// task is a run of consecutive cells that share an accumulator and a cached result.
type task struct {
	chunks      []*raftstore.Chunk
	bytes, held int
	known       *raftstore.Result // set instead of chunks if the result was cached
	done        chan struct{}     // nil unless another goroutine executes the task

	tally
	value   []byte
	encoded bool // the task has a value, instead of sharing the open accumulator
	kept    bool
	stopped []byte // the key at which the task has run out of time; nil if it is complete
	fuel    uint64
	helped  time.Duration // the time that another goroutine has spent
	err     error
}

// fanOut continues an accumulation for a function that takes columns. The request's goroutine reads the cells and groups
// them into tasks. It hands each task to a new goroutine if the node has a free slot, and otherwise executes it itself.
// Results are collected in key order.
type fanOut struct {
	*accumulation
	needs  columns.Needs
	next   *task   // is being filled; or nil
	queue  []*task // were started, in key order
	resume []byte  // set when a task has stopped early; the tasks behind it are discarded
}

// run works from the current piece on until enough was read, and returns the key to resume from.
func (p *fanOut) run() (resume []byte, err error) {
	defer p.discard()
	for more := true; more; more = more && p.resume == nil && p.size <= maxAccumulators && p.cells.Next() {
		if more, err = p.readPiece(); err == nil {
			err = p.collect(maxQueued)
		}
		if err != nil {
			return nil, err
		}
	}
	if p.resume == nil && (!p.newest || p.cells.Resume() == nil) { // otherwise the result would not be used
		p.start(false)
	}
	if err := p.collect(0); err != nil || p.resume != nil {
		return p.resume, err
	}
	return p.cells.Resume(), nil
}

// readPiece adds the current piece to a task.
func (p *fanOut) readPiece() (more bool, err error) {
	if known, ok := p.cells.Known(); ok {
		p.start(true)
		p.queue = append(p.queue, &task{known: &known})
		return !p.enoughAfter(known), nil
	}
	if t := p.next; t != nil && (t.held >= maxHeldBytes || t.bytes >= p.taskBytes()) {
		p.start(true)
	}
	chunk, err := p.cells.Read(p.needs, func(b raftstore.Batch) bool {
		return p.admit(p.log, b) == nil && (!p.newest || !p.enough(0))
	})
	if err != nil {
		return false, err
	}
	if p.next != nil && p.keeps && p.next.chunks[0].Cacheable() != chunk.Cacheable() {
		p.start(true)
	}
	if p.next == nil {
		p.next = &task{}
	}
	t, all := p.next, chunk.Describe(0, chunk.Len())
	t.chunks, t.bytes = append(t.chunks, chunk), t.bytes+all.Bytes
	if chunk.HoldsRecords() {
		t.held += all.Bytes
	}
	return !p.enough(all.Bytes), p.admit(p.log, all)
}

// taskBytes returns a size of tasks at which one answer has work for all slots.
func (p *fanOut) taskBytes() int {
	if p.maxBytes == 0 {
		return taskBytes
	}
	return int(min(taskBytes, p.maxBytes/uint64(cap(p.runner.Slots))))
}

// start executes the task that is being filled, if there is one.
func (p *fanOut) start(inBackground bool) {
	t := p.next
	if t == nil {
		return
	}
	p.next = nil
	if p.single {
		if t.err = p.collect(0); t.err == nil && p.resume == nil {
			if t.err = p.begin(); t.err == nil {
				t.err = p.feed(p.log, t, p.open)
			}
		}
		p.queue = append(p.queue, t)
		return
	}
	acc := p.open // it has no records, and was only asked for its fields
	p.open, p.queue = nil, append(p.queue, t)
	if !inBackground || !p.runner.trySlot() {
		p.execute(t, acc)
		return
	}
	t.done = make(chan struct{})
	go func() {
		began := time.Now()
		p.execute(t, acc)
		t.helped = time.Since(began)
		<-p.runner.Slots
		close(t.done)
	}()
}

// execute computes and caches the result of a task, in an empty accumulator or, if that is nil, in a new one. It changes
// nothing of p.
func (p *fanOut) execute(t *task, acc udf.Accumulator) {
	if acc == nil {
		if acc, t.err = p.f.NewAccumulator(p.log, udf.Codec(p.req.Codec), p.req.Argument); t.err != nil {
			return
		}
	}
	defer acc.Close()
	log := p.log.Part() // a warning must leave the cache with the records that have caused it
	if t.err = p.feed(log, t, acc); t.err == nil {
		t.value, t.err = acc.Encode(log)
		t.encoded = true
	}
	t.fuel = acc.Fuel()
	if t.kept = t.err == nil && p.keeps && len(t.chunks) > 0 && t.chunks[0].Cacheable() && p.worthKeeping(t.value, t.size); t.kept {
		p.cells.KeepAll(t.chunks, cacheEntry(log, t.value))
	}
}

// feed adds the chunks of a task to an accumulator. A slow function is stopped, if possible at the end of a cell.
// Afterwards t.chunks has exactly the records that were added, or is empty.
func (p *fanOut) feed(log *host.Log, t *task, acc udf.Accumulator) error {
	began, fast := time.Now(), false
	overdue := func(limit time.Duration) bool { return p.maxBytes > 0 && time.Since(began) >= limit }
	for i, chunk := range t.chunks {
		if err := decode(chunk); err != nil {
			return err
		}
		for from, to := 0, 0; from < chunk.Len(); from = to {
			to = from + 1
			if fast && chunk.HasColumns() && !p.needs.Records {
				to = chunk.Len()
			}
			b, asked := chunk.Batch(from, to), time.Now()
			if b.Records == 0 {
				continue
			}
			if err := addBatch(log, acc, b); err != nil {
				return err
			}
			t.count(b)
			fast = time.Since(asked) < slowBatch*time.Duration(to-from)
			if to < chunk.Len() && overdue(cellTime) {
				t.chunks, t.stopped = nil, b.End
				return nil
			}
			p.runner.yield()
		}
		chunk.Release()
		if i+1 < len(t.chunks) && overdue(workTime) {
			t.chunks, t.stopped = t.chunks[:i+1], chunk.Describe(0, chunk.Len()).End
			return nil
		}
	}
	return nil
}

// collect adds finished tasks to the answer, and waits until at most so many are left.
func (p *fanOut) collect(left int) error {
	for len(p.queue) > 0 && p.resume == nil && (len(p.queue) > left || p.queue[0].finished()) {
		t := p.pop()
		if t.known != nil {
			t.err = p.take(*t.known)
		}
		if t.err != nil {
			return t.err
		}
		p.report(t.tally)
		if t.kept {
			p.warmedBytes += t.cold
		}
		if t.encoded {
			p.append(t.value)
			p.judge(t.value, t.size)
		}
		p.resume = t.stopped
	}
	return nil
}

// pop waits for the first task of the queue, and accounts for the resources that it has used.
func (p *fanOut) pop() *task {
	t := p.queue[0]
	p.queue[0], p.queue = nil, p.queue[1:]
	if t.done != nil {
		<-t.done
	}
	p.resp.Fuel += t.fuel
	p.helped += t.helped
	return t
}

// discard waits for the tasks that were not collected.
func (p *fanOut) discard() {
	for len(p.queue) > 0 {
		p.pop()
	}
}

func (t *task) finished() bool {
	return t.done == nil || mailbox.Closed(t.done)
}
