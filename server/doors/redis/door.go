package redisdoor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/connlimit"
	"github.com/locuskv/locus/internal/protocol/evictions"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/unsent"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors"
)

// Defaults of Options.
const (
	defaultKeyspace = "default"
	defaultMaxConns = 10_000
	defaultMaxBytes = 256 << 20
	defaultAuthTime = 10 * time.Second
)

// Options configure a Door. The zero value of every field but Client is the documented default. Of a limit for one
// user, all users together can have a third more, so that none of them shuts out the others.
type Options struct {
	// Client reaches the cluster. Required. Its owner closes it after the door.
	Client *doors.Client
	// Keyspace is the one that clients see. Default "default".
	Keyspace string
	// TLS, if not nil, is asked for the configuration of each new connection.
	TLS func() *tls.Config
	// Connections bounds the connections. Further ones are told so and closed. Default: 10,000 of one user.
	Connections *connlimit.Limit
	// Evictions logs the clients that the door disconnects for lack of memory. It may be nil.
	Evictions *evictions.Log
	// MaxBytes bounds the memory for the commands of one user that are under way. Commands beyond it are refused.
	// Answers that clients have not taken can have twice as much. Default 256 MiB.
	MaxBytes int64
	// MaxReads is how many values are read at a time, for all clients. They come on top of MaxBytes, and have up to
	// 512 KiB each. Default: as many as fit into MaxBytes, and at least those of one command.
	MaxReads int
	// Stall is how long a client may send nothing in the middle of a command. Default: doors.Stall.
	Stall time.Duration
	// AuthTime is how long a connection may stay open without valid credentials. Default 10 s.
	AuthTime time.Duration
	// Version is the program's version, for INFO.
	Version string
	// ClusterVersion returns the version at which the cluster runs. Default: the newest.
	ClusterVersion func() version.Number
	// OnConnect, if not nil, is told of each connection, which stop closes as Close would. The door then calls request for
	// each command, and closed at the end.
	OnConnect func(address string, stop func()) (request func(doors.Caller), closed func())

	// delayed replaces doors.WatchDelays in tests.
	delayed *bool
}

func (o Options) withDefaults() Options {
	o.Keyspace = cmp.Or(o.Keyspace, defaultKeyspace)
	o.Connections = cmp.Or(o.Connections, connlimit.New(defaultMaxConns))
	o.MaxBytes = cmp.Or(o.MaxBytes, defaultMaxBytes)
	o.MaxReads = cmp.Or(o.MaxReads, max(keysAtOnce, int(o.MaxBytes/keys.MaxValueLen)))
	o.Stall = cmp.Or(o.Stall, doors.Stall)
	o.AuthTime = cmp.Or(o.AuthTime, defaultAuthTime)
	if o.ClusterVersion == nil {
		o.ClusterVersion = func() version.Number { return version.Supported }
	}
	return o
}

// Door serves connections. Make it with New, end it with Close.
type Door struct {
	o       Options
	memory  *share.Pool
	unsent  *unsent.Budget // values and long answers, until they are sent
	values  chan struct{}  // one for each value that is being read
	cursors cursors
	workers *workers
	lastID  atomic.Int64 // of connections
	began   time.Time
	tooLate atomic.Bool // Close has too little time left for further commands
	mu      struct {
		sync.Mutex
		closed   bool
		listener net.Listener
		conns    map[*conn]struct{}
	}
	serving sync.WaitGroup // the connections
}

// New makes a door. It does no I/O.
func New(o Options) *Door {
	o = o.withDefaults()
	d := &Door{o: o, values: make(chan struct{}, o.MaxReads), workers: newWorkers(), began: time.Now()}
	d.memory = share.NewPool(share.Limit{Name: "bytes of Redis commands", Max: share.Each(o.MaxBytes)})
	d.unsent = unsent.New("bytes of unsent Redis replies", 2*max(o.MaxBytes, maxAnswer), o.Stall)
	d.mu.conns = make(map[*conn]struct{})
	return d
}

// Serve serves the connections of a listener until Close, and returns nil when they have ended. Writes to clients that take
// nothing fail only if the listener is one of doors.Listener.
func (d *Door) Serve(l net.Listener) error {
	d.mu.Lock()
	d.mu.listener = l
	closed := d.mu.closed
	d.mu.Unlock()
	if closed {
		return l.Close()
	}
	delayed, stop := doors.WatchDelays()
	defer stop()
	if d.o.delayed != nil {
		delayed = func() bool { return *d.o.delayed }
	}
	for early := true; ; {
		early = early && doors.Backlog(l)
		c, err := l.Accept()
		switch {
		case err == nil:
			d.accept(newConn(d, c, early, delayed))
		case errors.Is(err, net.ErrClosed):
			d.serving.Wait()
			return nil
		default: // too many open files, for example: it passes
			time.Sleep(10 * time.Millisecond)
		}
	}
}

const (
	errTooMany = redis.Error("ERR max number of clients reached")
	errFull    = "-" + string(errTooMany) + "\r\n"
)

func (d *Door) accept(c *conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.closed {
		_ = c.raw.Close()
		return
	}
	d.mu.conns[c] = struct{}{}
	d.serving.Go(func() {
		c.serve()
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.mu.conns, c)
	})
}

// clients is how many are connected.
func (d *Door) clients() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.mu.conns)
}

// lastWords is how long connections stay open after the time of Close has run out.
const lastWords = time.Second

// Close takes no new connections and pipelines, and gives commands under way until the end of ctx. Commands that have not
// begun after half of that time are refused. What is left at the end ends with the client: writes with the error that their
// outcome is not known. The connections stay open a little longer for these answers, without which clients would send the
// writes again (rule U16). Further calls do nothing.
func (d *Door) Close(ctx context.Context) {
	d.mu.Lock()
	if d.mu.closed {
		d.mu.Unlock()
		return
	}
	d.mu.closed = true
	if d.mu.listener != nil {
		_ = d.mu.listener.Close()
	}
	for c := range d.mu.conns {
		c.stop()
	}
	d.mu.Unlock()
	if end, ok := ctx.Deadline(); ok {
		defer time.AfterFunc(time.Until(end)/2, func() { d.tooLate.Store(true) }).Stop()
	}
	done := make(chan struct{})
	go func() {
		d.serving.Wait()
		d.workers.close()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
		time.AfterFunc(lastWords, d.cutOff)
	}
}

// cutOff closes the connections that are left.
func (d *Door) cutOff() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.mu.conns {
		c.end()
		_ = c.raw.Close()
	}
}
