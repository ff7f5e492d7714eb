package input

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
)

// headSize is the number of bytes that File.Head returns.
const headSize = 64 << 10

// Options configures Open. With the zero value everything is detected.
type Options struct {
	// Encoding is the name of the text's encoding, for example "windows-1252". Empty: UTF-8 or UTF-16.
	Encoding string
	// BSON says that the file has BSON documents. The passes return its decompressed bytes, which are not text.
	BSON bool
	// Declares says that the text declares its own encoding. Unless Encoding, a byte order mark or UTF-16 overrules that,
	// the passes return its decompressed bytes, which the caller decodes. See File.Decodes.
	Declares bool
	// WaitNote, if not empty, replaces the constant of that name.
	WaitNote string
	// Stdin is the input that the name "-" stands for.
	Stdin io.Reader
	// Size, if not 0, is how many bytes of a regular file are read. A file that is opened again has the same text then,
	// even if it has grown.
	Size int64
	// Note, if not nil, receives notes for the user during a pass: one line each, without a line end.
	Note func(string)
	// WatchPreview and WatchText, if not nil, wrap the reader of the raw (possibly compressed) file at the beginning of
	// a preview and of the last pass, to show the progress.
	WatchPreview, WatchText func(io.Reader) io.Reader
}

// File is a source of text. Its methods must be called one after another, except for Interrupt.
type File struct {
	o    Options
	raw  raw
	form form
	head []byte // nil until Head was called
	// paused says that head is what had arrived when the stream paused.
	paused bool
	copied *spool // set by Whole, unless it reads the file itself
}

// raw reads the bytes of a file as they are stored.
type raw interface {
	// begin starts a pass from the first byte. It ends the previous one.
	begin(pass) (io.Reader, error)
	// size returns 0 if the size is not known.
	size() int64
	interrupt(error)
	Close() error
}

// pass is the purpose of one reading of the file.
type pass int

const (
	look    pass = iota // examines the beginning; ends when the input pauses
	preview             // keeps the input for the passes after it
	last
)

// Open opens a file, or standard input as "-". The caller must close the readers that Preview and Text return, and then
// the file.
func Open(name string, o Options) (*File, error) {
	f := &File{o: o, form: form{bson: o.BSON, declares: o.Declares}}
	var waiting func()
	if o.Note != nil {
		waiting = func() { o.Note(cmp.Or(o.WaitNote, WaitNote)) }
	}
	if o.Encoding != "" {
		e, err := named(o.Encoding)
		if err != nil {
			return nil, err
		}
		f.form.encoding, f.form.named = e, true
	}
	if name == "-" {
		if in, ok := o.Stdin.(*os.File); ok {
			if r := newRegular(in, o.Size); r != nil {
				f.raw = r
				return f, nil
			}
		}
		f.raw = newStream(o.Stdin, waiting, nil)
		return f, nil
	}
	in, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	if info, err := in.Stat(); err == nil && info.IsDir() {
		return nil, errors.Join(fmt.Errorf("%s is a directory", name), in.Close())
	}
	if r := newRegular(in, o.Size); r != nil {
		r.close = in.Close
		f.raw = r
		return f, nil
	}
	f.raw = newStream(in, waiting, in.Close) // a pipe, as the shell creates for <(command)
	return f, nil
}

// Close releases the file.
func (f *File) Close() error {
	if f.copied != nil {
		return errors.Join(f.copied.Close(), f.raw.Close())
	}
	return f.raw.Close()
}

// Interrupt ends a read that waits for a stream, and every later one, with err. It may be called at any time.
func (f *File) Interrupt(err error) { f.raw.interrupt(err) }

// IsStream says whether the input can be read only once, as standard input and pipes.
func (f *File) IsStream() bool {
	_, ok := f.raw.(*stream)
	return ok
}

// Size returns the number of bytes of the stored file, or 0 if it is not known.
func (f *File) Size() int64 { return f.raw.size() }

// Encoding describes how the text is written, for example "UTF-16, gzip". It is empty for plain UTF-8. It is known
// after a call of Head, Preview or Text.
func (f *File) Encoding() string { return f.form.String() }

// Decodes says whether the passes return UTF-8, and not the bytes of the file. It is known when Encoding is.
func (f *File) Decodes() bool { return f.form.decodes() }

// Head returns the beginning of the text: 64 KiB, or all of it if it is shorter. If a stream pauses or is slow, it
// returns what has arrived, but at least one line. An error after the first bytes is reported by the passes.
func (f *File) Head() ([]byte, error) {
	for f.head == nil {
		in, err := f.raw.begin(look)
		if err != nil {
			return nil, err
		}
		f.form.reset()
		text, err := f.form.find(in)
		if err != nil {
			return nil, err
		}
		if f.form.alsoUTF8 && f.o.Note != nil {
			f.o.Note(fmt.Sprintf("the text is valid UTF-8 too: if letters are wrong, leave out --encoding %s", f.o.Encoding))
		}
		head, err := io.ReadAll(io.LimitReader(text, headSize))
		text.Close()
		if s, ok := in.(*reading); ok {
			if s.paused && !bytes.ContainsAny(head, "\r\n") {
				continue // wait for a whole line
			}
			f.paused = s.paused
		}
		if err != nil && len(head) == 0 {
			return nil, err
		}
		f.head = append([]byte{}, head...)
	}
	return f.head, nil
}

// Paused says whether Head returned what had arrived when a stream paused, so that more may follow much later.
func (f *File) Paused() bool { return f.paused }

// Preview starts a pass before Text, and may be called repeatedly. A stream is kept in a temporary file.
func (f *File) Preview() (io.ReadCloser, error) { return f.read(preview, f.o.WatchPreview) }

// Text starts the last pass. A stream is not kept any more.
func (f *File) Text() (io.ReadCloser, error) { return f.read(last, f.o.WatchText) }

func (f *File) read(p pass, watch func(io.Reader) io.Reader) (io.ReadCloser, error) {
	if _, err := f.Head(); err != nil {
		return nil, err
	}
	in, err := f.raw.begin(p)
	if err != nil {
		return nil, err
	}
	if watch != nil {
		in = watch(in)
	}
	return f.form.open(in)
}

// regular is a regular file, which can be read again.
type regular struct {
	in            io.ReaderAt
	begins, bytes int64
	close         func() error
}

// newRegular returns nil if f is not a regular file. Standard input may start in the middle of one. A size of 0 stands
// for the whole file.
func newRegular(f *os.File, size int64) *regular {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 { // files in /proc report no size
		return nil
	}
	at, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil
	}
	r := &regular{in: f, begins: at, bytes: max(0, info.Size()-at)}
	if size > 0 {
		r.bytes = min(r.bytes, size)
	}
	return r
}

// begin reads only as many bytes as the file had when it was opened, so that all passes see the same.
func (r *regular) begin(pass) (io.Reader, error) {
	return io.NewSectionReader(r.in, r.begins, r.bytes), nil
}

func (r *regular) size() int64 { return r.bytes }

func (r *regular) interrupt(error) {} // reading a regular file does not block

func (r *regular) Close() error {
	if r.close == nil {
		return nil
	}
	return r.close()
}
