package progress

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"
	"golang.org/x/term"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// lineEvery is how often a step writes a plain line: rarely enough for a log, and often enough to show that it is
// running.
const lineEvery = 2 * time.Second

// A step that has not moved for stallAfter shows no estimate, which would only grow. It says why it stands still after
// noteAfter, and repeats that at intervals of noteEvery.
const (
	stallAfter = time.Second
	noteAfter  = 5 * time.Second
	noteEvery  = 30 * time.Second
)

// barWidth leaves room for the name and the numbers in a terminal of 80 columns.
const barWidth = 32

// Reporter makes steps that write to one output.
type Reporter struct {
	w     *shared
	bars  bool
	every time.Duration
}

// shared is an output for steps and notes together. While there is a bar, lines are written through its pool, which
// redraws the bar below them.
type shared struct {
	mu   sync.Mutex
	w    io.Writer
	pool *mpb.Progress
}

func (s *shared) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pool != nil {
		return s.pool.Write(p)
	}
	return s.w.Write(p)
}

func (s *shared) through(pool *mpb.Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pool = pool
}

// New makes a reporter for f: with bars if f is a terminal, else with plain lines.
func New(f *os.File) *Reporter {
	r := Lines(f)
	r.bars = term.IsTerminal(int(f.Fd()))
	return r
}

// Lines makes a reporter that writes plain lines.
func Lines(w io.Writer) *Reporter { return &Reporter{w: &shared{w: w}, every: lineEvery} }

// Every returns a reporter for the same output whose steps write their plain lines at another interval. Zero keeps the
// interval.
func (r *Reporter) Every(interval time.Duration) *Reporter {
	return &Reporter{w: r.w, bars: r.bars, every: cmp.Or(interval, r.every)}
}

// Note writes a line of its own, even while a step is running. Like progress lines, a note that can't be written is
// dropped.
func (r *Reporter) Note(line string) { _, _ = fmt.Fprintln(r.w, line) }

// Step is one running step.
type Step struct {
	name    string
	total   int64
	unit    Unit
	current atomic.Int64
	noteAt  time.Time // when Report may write its next note

	// seen is the amount at the latest estimate, which first had it at the age seenAt.
	seen   int64
	seenAt time.Duration

	out  *shared
	pool *mpb.Progress
	bar  *mpb.Bar

	stop sync.Once
	quit chan struct{}
	done chan struct{}
}

// Unit is what a step counts.
type Unit int

const (
	// Things are counted one by one.
	Things Unit = iota
	// Bytes are written as sizes.
	Bytes
)

func (u Unit) text(n int64) string {
	if u == Bytes {
		return output.Bytes(n)
	}
	return output.Count(n)
}

// Step begins a step. A total of 0 means that the amount is not known. The caller must call Done.
func (r *Reporter) Step(name string, total int64, unit Unit) *Step {
	s := &Step{name: name, total: total, unit: unit, out: r.w, quit: make(chan struct{}), done: make(chan struct{})}
	s.noteAt = time.Now().Add(noteAfter)
	if r.bars {
		s.draw(r.w.w)
		r.w.through(s.pool)
		close(s.done)
		return s
	}
	go s.lines(r.w, r.every)
	return s
}

// Add moves the step on by n.
func (s *Step) Add(n int64) {
	s.current.Add(n)
	if s.bar != nil {
		s.bar.IncrInt64(n)
	}
}

// Set moves the step to n.
func (s *Step) Set(n int64) {
	s.current.Store(n)
	if s.bar != nil {
		s.bar.SetCurrent(n)
	}
}

// Report is Set for a step that can be held up. If it has not moved for a while, a note gives its name and the reason,
// unless that is empty. Only one goroutine may call Report.
func (s *Step) Report(n int64, holdUp string) {
	if n != s.current.Load() {
		s.Set(n)
		s.noteAt = time.Now().Add(noteAfter)
	} else if holdUp != "" && time.Now().After(s.noteAt) {
		_, _ = fmt.Fprintln(s.out, s.name, holdUp)
		s.noteAt = time.Now().Add(noteEvery)
	}
}

// Done ends the step and removes its bar. It may be called more than once.
func (s *Step) Done() {
	s.stop.Do(func() {
		close(s.quit)
		<-s.done
		if s.bar != nil {
			s.out.through(nil)
			s.bar.Abort(true)
			s.pool.Wait()
		}
	})
}

// draw shows the step as a bar or, without a total, as a spinner.
func (s *Step) draw(w io.Writer) {
	s.pool = mpb.New(mpb.WithOutput(w), mpb.WithWidth(barWidth), mpb.WithAutoRefresh(), mpb.ForceTTY())
	name := mpb.PrependDecorators(decor.Name("  "+s.name+" ", decor.WCSyncSpaceR))
	if s.total <= 0 {
		s.bar = s.pool.New(0, mpb.SpinnerStyle().PositionLeft(), name, mpb.BarWidth(2),
			mpb.AppendDecorators(decor.Any(s.count), decor.Elapsed(decor.ET_STYLE_GO)))
		return
	}
	begun := time.Now()
	s.bar = s.pool.New(s.total, mpb.BarStyle(), name, mpb.BarRemoveOnComplete(), mpb.AppendDecorators(
		decor.Any(func(d decor.Statistics) string { return s.fraction(d.Current) }),
		decor.Any(func(decor.Statistics) string { return s.estimate(time.Since(begun)) })))
}

// count is what a spinner shows before the time.
func (s *Step) count(d decor.Statistics) string {
	if d.Current == 0 {
		return ""
	}
	return s.unit.text(d.Current) + " "
}

// lines writes the progress until the step ends. A short step writes nothing.
func (s *Step) lines(w io.Writer, every time.Duration) {
	defer close(s.done)
	begun := time.Now()
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-s.quit:
			return
		case <-tick.C:
			// A progress line that can't be written is no reason to fail the work.
			_, _ = fmt.Fprintf(w, "  %s: %s\n", s.name, s.line(time.Since(begun)))
		}
	}
}

func (s *Step) line(took time.Duration) string {
	if n := s.current.Load(); s.total <= 0 && n > 0 {
		return fmt.Sprintf("%s, %s", s.unit.text(n), output.Duration(took))
	}
	if s.total <= 0 {
		return output.Duration(took)
	}
	return fmt.Sprintf("%s, %s%s", s.fraction(s.current.Load()), output.Duration(took), s.estimate(took))
}

// estimate returns a comma and the time that is left, or "" if that is not known.
func (s *Step) estimate(took time.Duration) string {
	n := s.current.Load()
	if n != s.seen {
		s.seen, s.seenAt = n, took
	}
	if n <= 0 || n >= s.total || took-s.seenAt >= stallAfter {
		return ""
	}
	return fmt.Sprintf(", %s left", output.Duration(time.Duration(float64(took)*float64(s.total-n)/float64(n))))
}

func (s *Step) fraction(n int64) string {
	return fmt.Sprintf("%s of %s (%d%%)", s.unit.text(n), s.unit.text(s.total), 100*n/s.total)
}

// Reader counts the bytes read through it into the step.
func (s *Step) Reader(r io.Reader) io.Reader { return &reader{r, s} }

type reader struct {
	io.Reader
	step *Step
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.step.Add(int64(n))
	return n, err
}
