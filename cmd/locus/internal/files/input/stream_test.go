package input

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// piped opens a stream, and returns the writer that feeds it.
func piped(t *testing.T, o Options) (f *File, say *io.PipeWriter) {
	t.Helper()
	r, w := io.Pipe()
	o.Stdin = r
	f, err := Open("-", o)
	require.NoError(t, err)
	return f, w
}

// TestStreamWithoutEnd: the first lines can be read before the stream ends, and nothing is kept.
func TestStreamWithoutEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, w := piped(t, Options{})
		go w.Write([]byte("{\"a\""))
		time.AfterFunc(10*time.Second, func() { w.Write([]byte(":1}\n{")) })
		begun := time.Now()
		head, err := f.Head()
		require.NoError(t, err)
		require.Equal(t, "{\"a\":1}\n{", string(head), "half a line tells nothing")
		require.Less(t, time.Since(begun), 13*time.Second)

		text, err := f.Text()
		require.NoError(t, err)
		b := make([]byte, 100)
		n, err := text.Read(b)
		require.NoError(t, err)
		require.Equal(t, string(head), string(b[:n]))
		go w.Write([]byte(strings.Repeat("x", 50)))
		n, err = text.Read(b)
		require.NoError(t, err)
		require.Equal(t, 50, n)
		require.EqualValues(t, len(head), f.raw.(*stream).kept.size)
		w.Close()
		_, err = text.Read(b)
		require.ErrorIs(t, err, io.EOF)
		require.NoError(t, f.Close())
	})
}

// TestSlowStream: a stream that has a line now and then, but never pauses for long, is not read for 64 KiB before its
// first lines are returned.
func TestSlowStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, w := piped(t, Options{})
		go func() {
			for range 100 {
				_, _ = w.Write([]byte("{\"a\":1}\n"))
				time.Sleep(pauseAfter / 2)
			}
			w.Close()
		}()
		begun := time.Now()
		_, err := f.Head()
		require.NoError(t, err)
		require.LessOrEqual(t, time.Since(begun), 3*time.Second)
		text, err := readAll(f.Text)
		require.NoError(t, err)
		require.Equal(t, strings.Repeat("{\"a\":1}\n", 100), text)
		require.NoError(t, f.Close())
	})
}

// TestPreviewOfStream: a preview waits for the end of the stream, and prints a note after a while. Text then reads the
// same text from the temporary file.
func TestPreviewOfStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var notes []string
		f, w := piped(t, Options{Note: func(s string) { notes = append(notes, s) }})
		line := strings.Repeat("x", 99) + "\n"
		go func() {
			for range 30_000 {
				_, _ = w.Write([]byte(line))
			}
			time.Sleep(time.Minute)
			w.Close()
		}()
		text, err := readAll(f.Preview)
		require.NoError(t, err)
		require.Len(t, text, 3_000_000)
		require.Equal(t, []string{WaitNote}, notes)
		require.NotNil(t, f.raw.(*stream).kept.file, "memory must not grow")
		again, err := readAll(f.Text)
		require.NoError(t, err)
		require.True(t, text == again)
		require.NoError(t, f.Close())
	})
}

// TestInterrupt interrupts a read that blocks.
func TestInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, w := piped(t, Options{})
		stopped := errors.New("stopped")
		time.AfterFunc(time.Second, func() { f.Interrupt(stopped) })
		_, err := f.Head()
		require.ErrorIs(t, err, stopped)
		_, err = f.Text()
		require.ErrorIs(t, err, stopped)
		w.Close() // ends the goroutine that reads
		require.NoError(t, f.Close())
	})
}
