package raftstore

import (
	"runtime"
	"time"

	"github.com/locuskv/locus/raftstore/internal/workers"
)

// Pool is the Executor for production. It has a group of workers per kind of queue (see internal/workers).
type Pool struct {
	groups  [queueKinds]*workers.Group
	started time.Time
}

var _ Timer = (*Pool)(nil)

// PoolOptions set the number of workers per kind. Zero values mean the defaults.
type PoolOptions struct {
	Raft int // default GOMAXPROCS
	Eval int // default max(1, GOMAXPROCS-1)
	Read int // default 2*GOMAXPROCS
	Disk int // default 4
	// Call is the number of workers for calls in optimistic mode. Default 64: native functions may wait for long, and
	// guests have a limit of their own (udf/wasm).
	Call int
	// ReadCall is the number of workers for read-only calls. Default max(1, GOMAXPROCS-1), because WebAssembly guests
	// run on one processor less than there are.
	ReadCall int
}

// NewPool starts the workers. The caller must close the pool after its store has stopped.
func NewPool(o PoolOptions) *Pool {
	n := runtime.GOMAXPROCS(0)
	setDefault(&o.Raft, n)
	setDefault(&o.Eval, max(1, n-1))
	setDefault(&o.Read, 2*n)
	setDefault(&o.Disk, 4)
	setDefault(&o.Call, 64)
	setDefault(&o.ReadCall, max(1, n-1))
	p := &Pool{started: time.Now()}
	for kind, count := range map[QueueKind]int{QueueRaft: o.Raft, QueueEval: o.Eval, QueueRead: o.Read, QueueLog: 1, QueueApply: 1, QueueDisk: o.Disk, QueueCall: o.Call, QueueReadCall: o.ReadCall} {
		p.groups[kind] = workers.Start(count)
	}
	return p
}

// NewQueue implements Executor.
func (p *Pool) NewQueue(kind QueueKind) Queue { return p.groups[kind].NewQueue() }

// Go implements Executor.
func (p *Pool) Go(kind QueueKind, step func()) { p.groups[kind].NewQueue().Post(step) }

// Elapsed implements Timer.
func (p *Pool) Elapsed() time.Duration { return time.Since(p.started) }

// After implements Timer.
func (p *Pool) After(d time.Duration, step func()) { time.AfterFunc(d, step) }

// Close waits for the workers to end their turns, of a few steps each. All other steps are dropped.
func (p *Pool) Close() {
	for _, g := range p.groups {
		g.Close()
	}
}
