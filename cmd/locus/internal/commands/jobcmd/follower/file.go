package follower

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/vfs"
)

const (
	// saveEvery is the least time between two writes of the file, each of which syncs the disk.
	saveEvery = 250 * time.Millisecond
	// maxFile is more than the position of a million ranges with ordinary keys.
	maxFile = 64 << 20
	// beginAnew is the advice for a position that is of no use.
	beginAnew      = "remove the file to start over (" + existingAdvice + ")"
	existingAdvice = "--existing prints all records but no deletes, so clear the receiver's copy first"
)

// File is a file with the bytes of a client.Position.
type File struct {
	name     string
	position client.Position // what the file has; nil: it does not exist
}

// Open reads a file. One that does not exist stands for a first start.
func Open(name string) (*File, error) {
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_, err = os.Stat(filepath.Dir(name))
		return &File{name: name}, err
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular() || info.Size() > maxFile:
		return nil, &fs.PathError{Op: "read", Path: name, Err: errors.New("not a valid position file")}
	case info.Size() == 0: // to take it for a first start would skip changes silently
		return nil, &fs.PathError{Op: "read", Path: name, Err: errors.New("the file is empty, and has no position; " + beginAnew)}
	}
	if info, err := os.Lstat(name); err == nil && info.Mode()&fs.ModeSymlink != 0 { // a write would replace the link
		if name, err = filepath.EvalSymlinks(name); err != nil {
			return nil, err
		}
	}
	position, err := os.ReadFile(name)
	return &File{name: name, position: position}, err
}

// Exists reports whether there is a position to go on from. f may be nil.
func (f *File) Exists() bool { return f != nil && f.position != nil }

// holdName returns the name of the hold for the file's positions, which it keeps in a second file. It is random, because
// paths and host names are not unique among containers. It is empty if f is nil.
func (f *File) holdName() (string, error) {
	if f == nil {
		return "", nil
	}
	name, err := os.ReadFile(f.name + ".hold")
	if errors.Is(err, fs.ErrNotExist) {
		name = fmt.Appendf(nil, "%.50s/%s", filepath.Base(f.name), rand.Text())
		err = vfs.WriteFile(vfs.OS(), f.name+".hold", name)
	}
	return string(name), err
}

func (f *File) write(p client.Position) error {
	if bytes.Equal(p, f.position) {
		return nil
	}
	if err := vfs.WriteFile(vfs.OS(), f.name, p); err != nil {
		return fmt.Errorf("saving the position: %w", err)
	}
	f.position = p
	return nil
}

// explain adds what to do to the error of a watch that has lost changes. f may be nil.
func (f *File) explain(err error) error {
	if !errors.As(err, new(*client.TimestampUnavailableError)) {
		return err
	}
	if f == nil {
		return fmt.Errorf("%w; watch again (%s)", err, existingAdvice)
	}
	return fmt.Errorf("the changes after the position in %s are lost: %w; %s; if they have expired, --hold keeps them for longer", f.name, err, beginAnew)
}

// saver writes the newest position that it was offered, in a goroutine of its own.
type saver struct {
	newest  chan client.Position // of capacity 1
	closing chan struct{}
	done    chan error
}

// startSaver starts a saver for the positions of the lines in out. It calls failed if it can't write one.
func startSaver(f *File, out io.Writer, failed func()) *saver {
	s := &saver{newest: make(chan client.Position, 1), closing: make(chan struct{}), done: make(chan error, 1)}
	go func() {
		defer close(s.done)
		for p := range s.newest {
			// Crash: lines that go to a file are on the disk before the position behind them is.
			err := syncRegular(out)
			if err == nil {
				err = f.write(p)
			}
			if err != nil {
				s.done <- err
				failed()
				return
			}
			select {
			case <-time.After(saveEvery):
			case <-s.closing:
			}
		}
	}()
	return s
}

func syncRegular(out io.Writer) error {
	if f, ok := out.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f.Sync()
		}
	}
	return nil
}

// offer replaces the position that waits to be written. Only one goroutine may call it.
func (s *saver) offer(p client.Position) {
	mailbox.Put(s.newest, p)
}

// close writes the last position.
func (s *saver) close() error {
	close(s.newest)
	close(s.closing)
	return <-s.done
}
