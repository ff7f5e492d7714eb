package progress

import (
	"bytes"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// watched is a writer that signals every write.
type watched struct {
	mu    sync.Mutex
	b     bytes.Buffer
	wrote chan struct{}
}

func (w *watched) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.b.Write(p)
	select {
	case w.wrote <- struct{}{}:
	default:
	}
	return n, err
}

func (w *watched) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.b.String()
}

func TestLinesShowProgress(t *testing.T) {
	w := &watched{wrote: make(chan struct{}, 1)}
	r := Lines(w)
	r = r.Every(time.Millisecond)
	s := r.Step("loading", 2000, Things)
	s.Add(500)
	<-w.wrote
	s.Done()
	s.Done()
	require.True(t, strings.HasPrefix(w.String(), "  loading: "), w.String())
	require.Contains(t, w.String(), "of 2,000 (")
}

func TestStepWithoutTotalShowsTime(t *testing.T) {
	w := &watched{wrote: make(chan struct{}, 1)}
	r := Lines(w)
	r = r.Every(time.Millisecond)
	s := r.Step("waiting", 0, Things)
	<-w.wrote
	s.Done()
	require.Regexp(t, `^  waiting: [0-9.]+ .?s\n`, w.String())

	counted := &watched{wrote: make(chan struct{}, 1)}
	r = Lines(counted)
	r = r.Every(time.Millisecond)
	s = r.Step("reading", 0, Things)
	s.Add(1234)
	for !strings.Contains(counted.String(), "1,234") {
		<-counted.wrote
	}
	s.Done()
	require.Regexp(t, `  reading: 1,234, [0-9.]+ .?s\n`, counted.String())
}

func TestShortStepIsSilent(t *testing.T) {
	var b bytes.Buffer
	s := Lines(&b).Step("short", 10, Things)
	s.Add(10)
	s.Done()
	require.Empty(t, b.String())
}

func TestReaderCounts(t *testing.T) {
	s := Lines(io.Discard).Step("reading", 11, Bytes)
	defer s.Done()
	_, err := io.ReadAll(s.Reader(strings.NewReader("hello world")))
	require.NoError(t, err)
	require.EqualValues(t, 11, s.current.Load())
	require.Equal(t, "11 B of 11 B (100%)", s.fraction(11))
}

func TestLinesSayWhatIsLeft(t *testing.T) {
	s := &Step{total: 400, unit: Things}
	require.Equal(t, "0 of 400 (0%), 2.00 s", s.line(2*time.Second))
	s.Set(100)
	require.Equal(t, "100 of 400 (25%), 2.00 s, 6.00 s left", s.line(2*time.Second))
	s.Set(400)
	require.Equal(t, "400 of 400 (100%), 8.00 s", s.line(8*time.Second))
}

// eraseLines matches the escape sequences that move the cursor up some lines and erase everything below it.
var eraseLines = regexp.MustCompile(`\x1b\[(\d+)A\x1b\[J`)

// screen returns what a terminal shows after the output.
func screen(t *testing.T, output string) string {
	parts := eraseLines.Split(output, -1)
	shown := parts[0]
	for i, match := range eraseLines.FindAllStringSubmatch(output, -1) {
		up, err := strconv.Atoi(match[1])
		require.NoError(t, err)
		lines := slices.Collect(strings.Lines(shown))
		require.LessOrEqual(t, up, len(lines), "it erases lines that it did not write")
		shown = strings.Join(lines[:len(lines)-up], "") + parts[i+1]
	}
	return shown
}

func TestBarsVanish(t *testing.T) {
	for name, total := range map[string]int64{"spinner": 0, "complete": 100, "incomplete": 200} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := new(watched)
				r := &Reporter{w: &shared{w: w}, bars: true}
				s := r.Step("loading", total, Things)
				defer s.Done() // a second call does nothing
				s.Add(17)
				r.Note("a note")
				time.Sleep(time.Second)
				require.Regexp(t, `^a note\n  loading .*17 .*\n$`, screen(t, w.String()))

				var wg sync.WaitGroup
				for range 4 {
					wg.Go(func() {
						for range 30 {
							s.Add(1)
						}
					})
				}
				wg.Wait()
				s.Done()
				require.Equal(t, "a note\n", screen(t, w.String()))
			})
		})
	}
}

func TestAStepThatStandsStillShowsNoEstimate(t *testing.T) {
	s := &Step{total: 400, unit: Things}
	s.Set(100)
	require.Equal(t, "100 of 400 (25%), 2.00 s, 6.00 s left", s.line(2*time.Second))
	require.Equal(t, "100 of 400 (25%), 4.00 s", s.line(4*time.Second))
	s.Set(200)
	require.Equal(t, "200 of 400 (50%), 6.00 s, 6.00 s left", s.line(6*time.Second))
}
