package input

import (
	"errors"
	"io"
	"sync"
	"time"
)

const (
	// pauseAfter is how long the first examination waits for more of a stream.
	pauseAfter = time.Second
	// lookFor bounds the first examination of a stream that never pauses for pauseAfter, such as a log with two lines a
	// second.
	lookFor = 2 * time.Second
	// noteAfter is how long a preview reads a stream before it prints a note about that.
	noteAfter = 2 * time.Second
	// streamBuffer is the size of one read from a stream.
	streamBuffer = 64 << 10
)

// WaitNote is the text that Options.Note receives if the preview of a stream takes long.
const WaitNote = "reading standard input to its end, to find the types of its columns; with --text or --types the import begins at once"

// errPause ends the examination of a stream that pauses.
var errPause = errors.New("input: the stream pauses")

// stream is an input that can be read only once. It keeps what the passes before the last have read.
//
// Each read of the input runs on a goroutine of its own, so that an interrupt need not wait for it. If the input never
// returns anything, that goroutine stays until the process ends, because a read of standard input can't be cancelled.
type stream struct {
	in    io.Reader
	note  func() // says that a preview takes long; may be nil
	close func() error
	kept  spool

	buf     []byte
	pending chan int // receives the number of bytes of the read into buf that is under way; nil if there is none
	rest    []byte   // the part of buf that no pass has read
	failed  error    // set before pending is sent to; io.EOF at the end

	stop    sync.Once
	stopped chan struct{}
	cause   error // set before stopped is closed
}

func newStream(in io.Reader, note func(), close func() error) *stream {
	return &stream{in: in, note: note, close: close, buf: make([]byte, streamBuffer), stopped: make(chan struct{})}
}

func (s *stream) begin(p pass) (io.Reader, error) {
	r := &reading{stream: s, pass: p}
	if p == preview && s.note != nil {
		r.noteTime = time.After(noteAfter)
	}
	return r, nil
}

func (s *stream) size() int64 { return 0 }

func (s *stream) interrupt(err error) {
	s.stop.Do(func() {
		s.cause = err
		close(s.stopped)
	})
}

func (s *stream) Close() error {
	err := s.kept.Close()
	if s.close != nil {
		err = errors.Join(err, s.close())
	}
	return err
}

// reading is one pass over a stream from its beginning.
type reading struct {
	*stream
	pass     pass
	at       int64
	paused   bool
	lookTime <-chan time.Time // ends the first examination
	noteTime <-chan time.Time
}

func (r *reading) Read(p []byte) (int, error) {
	select {
	case <-r.stopped:
		return 0, r.cause
	default:
	}
	if r.at < r.kept.size {
		n, err := r.kept.ReadAt(p, r.at)
		r.at += int64(n)
		return n, err
	}
	if err := r.wait(); err != nil {
		return 0, err
	}
	n := copy(p, r.rest)
	if r.pass != last {
		if err := r.kept.Write(p[:n]); err != nil {
			return 0, err
		}
	}
	r.rest = r.rest[n:]
	r.at += int64(n)
	return n, nil
}

// wait blocks until there are bytes that no pass has read.
func (r *reading) wait() error {
	for len(r.rest) == 0 {
		if r.paused {
			return errPause
		}
		if r.pending == nil {
			if r.failed != nil {
				return r.failed
			}
			r.pending = make(chan int, 1)
			go r.fetch(r.pending)
		}
		var pause <-chan time.Time
		if r.pass == look && r.at > 0 {
			pause = time.After(pauseAfter)
			if r.lookTime == nil {
				r.lookTime = time.After(lookFor)
			}
		}
		select {
		case n := <-r.pending:
			r.pending = nil
			r.rest = r.buf[:n]
		case <-pause:
			r.paused = true
		case <-r.lookTime:
			r.paused = true
		case <-r.noteTime:
			r.note()
		case <-r.stopped:
			return r.cause
		}
	}
	return nil
}

// fetch makes one read. It owns buf and failed until it sends to done.
func (s *stream) fetch(done chan<- int) {
	n, err := s.in.Read(s.buf)
	s.failed = err
	done <- n
}
