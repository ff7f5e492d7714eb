package exporter

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/vfs"
)

// File is where an export is written to. It ends with one call of Complete or Fail.
//
// Until it is complete, a regular file has another name beside its own one, which ends in ".partial-" and a number. If
// the process is killed, that is what remains.
type File struct {
	name    string   // of the complete file; "" for a stream
	partial *os.File // what is written to; nil for standard output
	replace bool
	packer  io.WriteCloser // compresses; nil if the name asks for no compression
	buf     *bufio.Writer  // before packer
}

// Stream returns a file for a stream, such as standard output.
func Stream(w io.Writer) *File { return &File{buf: bufio.NewWriterSize(w, bufferSize)} }

const bufferSize = 256 << 10

// Check refuses a name that Create would refuse.
func Check(name string, replace bool) error {
	if name == "" {
		return errors.New("the name of the file is empty")
	}
	if _, err := packerOf(name); err != nil {
		return err
	}
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_, err = os.Stat(filepath.Dir(name))
		return err
	case err != nil:
		return err
	case info.IsDir():
		return fmt.Errorf("%s is a directory", name)
	case info.Mode().IsRegular() && !replace:
		return &existsError{name}
	}
	return nil
}

// existsError reports that a file would be replaced.
type existsError struct{ name string }

func (e *existsError) Error() string {
	return fmt.Sprintf("%s exists; --replace replaces it once the export is complete", e.name)
}

// Create begins a file. Its name says whether it is compressed. A name that stands for a pipe or a device is opened as
// a stream. With replace an existing file stays until the new one is complete.
func Create(name string, replace bool) (*File, error) {
	if err := Check(name, replace); err != nil {
		return nil, err
	}
	f := &File{replace: replace}
	var err error
	if info, missing := os.Stat(name); missing == nil && !info.Mode().IsRegular() {
		f.partial, err = os.OpenFile(name, os.O_WRONLY, 0)
	} else {
		if missing == nil { // through a link to the file that it stands for
			if name, err = filepath.EvalSymlinks(name); err != nil {
				return nil, err
			}
		}
		f.name = name
		f.partial, err = createPartial(name)
	}
	if err != nil {
		return nil, err
	}
	pack, _ := packerOf(name) // Check has refused wrong names
	out := io.Writer(f.partial)
	if pack != nil {
		f.packer = pack(f.partial)
		out = f.packer
	}
	f.buf = bufio.NewWriterSize(out, bufferSize)
	return f, nil
}

// createPartial creates a file beside the one with the name. It has the permissions of any new file of the user, unlike
// one of os.CreateTemp.
func createPartial(name string) (*os.File, error) {
	for {
		f, err := os.OpenFile(fmt.Sprintf("%s.partial-%08x", name, rand.Uint32()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if failed := (*fs.PathError)(nil); errors.As(err, &failed) {
			failed.Path = name // the one that the user knows
		}
		return f, err
	}
}

// Write appends to the file.
func (f *File) Write(p []byte) (int, error) {
	n, err := f.buf.Write(p)
	return n, f.withoutName(err)
}

// Complete writes what is left, and gives the file its name. If it fails, the name stands for what it did before, unless
// the file is complete and only its directory could not be synced.
func (f *File) Complete() error {
	err := f.flush()
	if f.name == "" {
		return cmp.Or(err, f.close())
	}
	if err == nil {
		err = f.partial.Sync()
	}
	if err = cmp.Or(err, f.close()); err == nil {
		err = f.rename()
	}
	if err != nil {
		_ = os.Remove(f.partial.Name())
	}
	return f.withoutName(err)
}

// Fail ends a file that does not become complete. A file is removed. A stream gets a last line that says why, which the
// importer refuses.
func (f *File) Fail(cause error) {
	if f.name == "" {
		line := output.AppendText([]byte(`{"incomplete":`), cause.Error())
		_, _ = f.buf.Write(append(line, "}\n"...)) // cause is reported, whatever becomes of the stream
		_ = f.flush()
	}
	_ = f.close()
	if f.name != "" {
		_ = os.Remove(f.partial.Name())
	}
}

func (f *File) flush() error {
	err := f.buf.Flush()
	if err == nil && f.packer != nil {
		err = f.packer.Close()
	}
	return err
}

func (f *File) close() error {
	if f.partial == nil {
		return nil
	}
	return f.partial.Close()
}

// rename gives the file its name.
//
// Crash: the file was synced before, so the name never stands for a part of it. The directory is synced too, so that
// the file exists once the export has reported it.
func (f *File) rename() error {
	partial := f.partial.Name()
	if !f.replace {
		// Unlike os.Rename, os.Link fails if the name is taken meanwhile. Some file systems have no links.
		err := os.Link(partial, f.name)
		if errors.Is(err, fs.ErrExist) {
			return &existsError{f.name}
		}
		if err == nil {
			_ = os.Remove(partial) // the other name of the same file
			return vfs.OS().SyncDir(filepath.Dir(f.name))
		}
		if _, err := os.Lstat(f.name); err == nil {
			return &existsError{f.name}
		}
	}
	return cmp.Or(os.Rename(partial, f.name), vfs.OS().SyncDir(filepath.Dir(f.name)))
}

// withoutName removes the name from an error of the operating system, because users don't know that of the partial
// file.
func (f *File) withoutName(err error) error {
	if failed := (*fs.PathError)(nil); errors.As(err, &failed) && f.name != "" {
		return failed.Err
	}
	return err
}
