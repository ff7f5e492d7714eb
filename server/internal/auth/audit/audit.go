// Package audit writes a node's audit log: one line of JSON for each administrative action, refusal and count of requests.
//
// A line that can't be written goes to the node's log instead, and the action goes ahead. Otherwise a full disk would
// keep administrators from dropping a keyspace to make room.
package audit

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Outcomes of an Event.
const (
	Started    = "started"
	Succeeded  = "succeeded"
	Failed     = "failed"
	Refused    = "refused"
	Counted    = "counted"    // stands for Count requests in the minute that begins at Time
	Suppressed = "suppressed" // stands for Count refusals that were not written
)

const (
	refusalsPerSecond = 10      // bounds the lines that strangers can cause
	reportBurst       = 100     // reports of clients that get their own lines before the limit of one per second applies
	maxCounts         = 1 << 16 // lines for a minute; further requests are counted without their user and keyspace
)

type countKey struct{ user, action, keyspace string }

// Event is one line. It never has a key or a value of a record, an argument of a call, or a token.
type Event struct {
	Time       time.Time `json:"time"`
	User       string    `json:"user,omitempty"`
	Credential string    `json:"credential,omitempty"`
	Address    string    `json:"address,omitempty"`
	Action     string    `json:"action,omitempty"`
	Keyspace   string    `json:"keyspace,omitempty"`
	Object     string    `json:"object,omitempty"` // what the action is about, such as a function or a grant
	Outcome    string    `json:"outcome"`
	Reason     string    `json:"reason,omitempty"`
	Count      uint64    `json:"count,omitempty"`
	Reported   bool      `json:"reported,omitempty"` // a client has said so, and the node has verified only its identity
}

// Log is an audit log. One without a file writes counts to the node's log, and discards all other events.
type Log struct {
	path     string
	fallback *slog.Logger
	limiter  *rate.Limiter
	reports  *rate.Limiter
	refusals chan Event
	stop     chan struct{}
	writer   sync.WaitGroup

	suppressed, failures atomic.Uint64

	counts struct {
		sync.Mutex
		by map[countKey]uint64
	}
	mu struct {
		sync.Mutex
		file *os.File // nil after a failure, and after Close
		torn bool     // the last write may have left a part of a line
	}
}

// Open appends to the file at path, and creates it if necessary. The path may be empty. The caller must close the log.
func Open(path string, fallback *slog.Logger) (*Log, error) {
	l := &Log{
		path: path, fallback: fallback, limiter: rate.NewLimiter(refusalsPerSecond, refusalsPerSecond),
		refusals: make(chan Event, 4*refusalsPerSecond), stop: make(chan struct{}), reports: rate.NewLimiter(1, reportBurst),
	}
	l.counts.by = make(map[countKey]uint64)
	if err := l.reopen(); err != nil && l.HasFile() {
		return nil, err
	}
	l.writer.Go(l.writeInBackground)
	return l, nil
}

// HasFile reports whether the log, which may be nil, keeps all kinds of events.
func (l *Log) HasFile() bool { return l != nil && l.path != "" }

// Record writes an event, and returns when it is durable. If there are too many reported events, it only counts them.
func (l *Log) Record(e Event) {
	switch {
	case !l.HasFile():
	case e.Reported && !l.reports.Allow():
		l.Count(e.User, "reported "+e.Action, "")
	default:
		e.Time = time.Now()
		l.write(e, true)
	}
}

// RecordRefusal writes an event in the background, or only counts it if there are too many. It never blocks.
func (l *Log) RecordRefusal(e Event) {
	if !l.HasFile() {
		return
	}
	e.Time, e.Outcome = time.Now(), Refused
	if l.limiter.AllowN(e.Time, 1) {
		select {
		case l.refusals <- e:
			return
		default:
		}
	}
	l.suppressed.Add(1)
}

// Count adds a request to the line that is written for its user, action and keyspace when the minute ends. It does no I/O.
func (l *Log) Count(user, action, keyspace string) {
	l.counts.Lock()
	defer l.counts.Unlock()
	key := countKey{user, action, keyspace}
	if len(l.counts.by) >= maxCounts && l.counts.by[key] == 0 {
		key = countKey{action: action}
	}
	l.counts.by[key]++
}

// Failures returns the number of events that could not be written to the file.
func (l *Log) Failures() uint64 {
	if l == nil {
		return 0
	}
	return l.failures.Load()
}

// Close writes the remaining refusals and counts. REQUIRES: no call of Record is running or follows.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	close(l.stop)
	l.writer.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closeFile()
}

func (l *Log) writeInBackground() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for minute := time.Now().Truncate(time.Minute); ; {
		select {
		case e := <-l.refusals:
			l.write(e, false)
		case <-tick.C:
			l.writeSuppressed()
			if next := time.Now().Truncate(time.Minute); !next.Equal(minute) {
				l.writeCounts(minute)
				minute = next
			}
		case <-l.stop:
			for range len(l.refusals) {
				l.write(<-l.refusals, false)
			}
			l.writeSuppressed()
			l.writeCounts(minute)
			return
		}
	}
}

func (l *Log) writeSuppressed() {
	if n := l.suppressed.Swap(0); n > 0 {
		l.write(Event{Time: time.Now(), Outcome: Suppressed, Count: n}, false)
	}
}

func (l *Log) writeCounts(minute time.Time) {
	l.counts.Lock()
	by := l.counts.by
	l.counts.by = make(map[countKey]uint64)
	l.counts.Unlock()
	for k, n := range by {
		delete(by, k) // the last line syncs all
		l.write(Event{Time: minute, User: k.user, Action: k.action, Keyspace: k.keyspace, Outcome: Counted, Count: n}, len(by) == 0)
	}
}

func (l *Log) write(e Event, durably bool) {
	e.Time = e.Time.UTC()
	line, _ := json.Marshal(e) // strings, a number and the present time can't fail
	if !l.HasFile() {
		l.fallback.Warn("an audited keyspace was accessed, and the node has no --audit-log", "event", string(line))
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.append(line, durably); err != nil {
		_ = l.closeFile() // the next event opens it again
		l.failures.Add(1)
		l.fallback.Error("writing to the audit log failed", "error", err, "event", string(line))
	}
}

func (l *Log) append(line []byte, durably bool) error {
	if err := l.reopen(); err != nil {
		return err
	}
	if l.mu.torn {
		line = append([]byte{'\n'}, line...)
	}
	n, err := l.mu.file.Write(append(line, '\n'))
	if n > 0 {
		l.mu.torn = err != nil
	}
	if err != nil || !durably {
		return err
	}
	if info, err := l.mu.file.Stat(); err != nil || !info.Mode().IsRegular() {
		return err // a pipe or a terminal can't be synced
	}
	return l.mu.file.Sync()
}

// reopen opens the file, unless the open one still has the log's path. A log rotation renames it.
func (l *Log) reopen() error {
	if l.mu.file != nil {
		open, err1 := l.mu.file.Stat()
		named, err2 := os.Stat(l.path)
		if errors.Join(err1, err2) == nil && os.SameFile(open, named) {
			return nil
		}
		_ = l.closeFile() // its writes have succeeded
	}
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err == nil {
		l.mu.file = f
	}
	return err
}

func (l *Log) closeFile() error {
	f := l.mu.file
	l.mu.file = nil
	if f == nil {
		return nil
	}
	return f.Close()
}
