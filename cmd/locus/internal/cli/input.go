package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/keys"
)

// FromInput stands for standard input in place of a value or a key.
const FromInput = "-"

// Input returns standard input until ctx ends. A read that blocks then fails, so that Ctrl-C ends a command that waits
// for input.
func (env *Env) Input(ctx context.Context) io.Reader {
	return &endingReader{in: env.In, ended: ctx.Done(), read: make(chan readResult)}
}

// endingReader reads on a goroutine. If the context ends during a read, that goroutine stays behind until the input
// ends or the process does.
type endingReader struct {
	in    io.Reader
	ended <-chan struct{}
	buf   []byte // buffer that the goroutine reads into
	rest  []byte // part of buf that Read has not returned yet
	read  chan readResult
	err   error
}

type readResult struct {
	n   int
	err error
}

func (r *endingReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 && r.err == nil {
		if r.buf == nil {
			r.buf = make([]byte, 64<<10)
		}
		go func() {
			n, err := r.in.Read(r.buf)
			select {
			case r.read <- readResult{n, err}:
			case <-r.ended:
			}
		}()
		select {
		case got := <-r.read:
			r.rest, r.err = r.buf[:got.n], got.err
		case <-r.ended:
			r.err = ErrInterrupted
		}
	}
	if len(r.rest) == 0 {
		return 0, r.err
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// inputError marks an error in a file or in standard input, as opposed to one in the command line.
type inputError struct{ error }

// BadInput marks an error in the data that a command has read, so that it is not taken for a usage error.
func BadInput(err error) error { return &inputError{err} }

func (e *inputError) Unwrap() error { return e.error }

// ReadValue reads a value from a file, or from standard input if name is "-". It rejects a value that is too long
// without reading all of it.
func (env *Env) ReadValue(name string) ([]byte, error) {
	in, what := env.In, "standard input"
	if name != FromInput {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.Size() > keys.MaxValueLen {
			return nil, &inputError{fmt.Errorf("%s has %s bytes; a value has at most %s", name, output.Count(info.Size()), output.Count(int64(keys.MaxValueLen)))}
		}
		in, what = f, name
	}
	return ReadInput(in, what, keys.MaxValueLen, "a value")
}

// ReadInput reads all of in, and fails if that is more than the given number of bytes.
func ReadInput(in io.Reader, from string, most int64, kind string) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(in, most+1))
	if err == nil && int64(len(b)) > most {
		err = &inputError{fmt.Errorf("%s has more than the %s bytes that %s can have", from, output.Count(most), kind)}
	}
	return b, err
}

// KeysAtOnce is how many keys from standard input are processed together.
const KeysAtOnce = 512

// KeyLists yields the keys that a command was given, in batches: its arguments, and for "-" the lines of standard
// input. A batch also ends where the next line has not arrived yet, so that another program can send a key, read the
// answer, and send the next one.
func (env *Env) KeyLists(ctx context.Context, args []string) iter.Seq2[[][]byte, error] {
	return func(yield func([][]byte, error) bool) {
		var list [][]byte
		for _, arg := range args {
			if arg != FromInput {
				key, err := env.Keys().Parse(arg)
				if err != nil {
					yield(nil, err)
					return
				}
				list = append(list, key)
				continue
			}
			if len(list) > 0 && !yield(list, nil) {
				return
			}
			list = nil
			if !env.keyLines(ctx, yield) {
				return
			}
		}
		if len(list) > 0 {
			yield(list, nil)
		}
	}
}

// keyLines yields the keys on standard input in batches. It returns false if the iteration has ended.
func (env *Env) keyLines(ctx context.Context, yield func([][]byte, error) bool) bool {
	in := bufio.NewReaderSize(env.Input(ctx), 64<<10) // long enough for any key with all its bytes escaped
	var list [][]byte
	for n := 1; ; n++ {
		line, err := in.ReadSlice('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			if errors.Is(err, bufio.ErrBufferFull) {
				err = fmt.Errorf("line %d of standard input is longer than any key", n)
			}
			yield(nil, err)
			return false
		}
		ended := err != nil
		if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			key, err := env.Keys().ParseLine(string(line))
			if err != nil {
				yield(nil, fmt.Errorf("line %d of standard input: %w", n, err))
				return false
			}
			list = append(list, key)
		}
		if len(list) > 0 && (ended || len(list) == KeysAtOnce || in.Buffered() == 0) {
			if !yield(list, nil) {
				return false
			}
			list = nil
		}
		if ended {
			return true
		}
	}
}
