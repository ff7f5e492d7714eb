package vfs

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/locuskv/locus/internal/base/lists"
)

// OS returns the file system of the machine.
func OS() FS { return osFS{} }

type osFS struct{}

func (osFS) Create(name string) (File, error) {
	return wrapOS(os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600))
}
func (osFS) Open(name string) (File, error)          { return wrapOS(os.Open(name)) }
func (osFS) OpenReadWrite(name string) (File, error) { return wrapOS(os.OpenFile(name, os.O_RDWR, 0)) }
func (osFS) Remove(name string) error                { return os.Remove(name) }
func (osFS) Rename(oldName, newName string) error    { return os.Rename(oldName, newName) }
func (osFS) Link(oldName, newName string) error      { return os.Link(oldName, newName) }

func (osFS) IsLink(name string) bool {
	info, err := os.Lstat(name)
	return err == nil && info.Mode()&os.ModeSymlink != 0
}

func (osFS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir) // sorted by name
	if err != nil {
		return nil, err
	}
	return lists.Map(entries, os.DirEntry.Name), nil
}

// MkdirAll syncs the parent of every directory that it creates; os.MkdirAll would leave them unsynced.
func (f osFS) MkdirAll(dir string) error {
	dir = filepath.Clean(dir)
	if info, err := os.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	if parent := filepath.Dir(dir); parent != dir {
		if err := f.MkdirAll(parent); err != nil {
			return err
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return f.SyncDir(filepath.Dir(dir))
}

func (osFS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

func (osFS) Stat(name string) (int64, error) {
	info, err := os.Stat(name)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := lockFile(f); err != nil {
		f.Close()
		return nil, &os.PathError{Op: "lock", Path: name, Err: err}
	}
	return osLock{f}, nil
}

type osLock struct{ f *os.File }

// Close releases the lock explicitly. Closing the file is not enough, because a child process shares the descriptor,
// and with it the lock, between its fork and its exec.
func (l osLock) Close() error { return errors.Join(unlockFile(l.f), l.f.Close()) }

type osFile struct{ *os.File }

func wrapOS(f *os.File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f osFile) Preallocate(size int64) error {
	old, err := f.Size()
	if err != nil || old >= size {
		return err
	}
	if err := reserve(f.File, size); err != nil {
		return &os.PathError{Op: "preallocate", Path: f.Name(), Err: err}
	}
	return f.Truncate(size)
}

func (f osFile) Sync() error {
	if err := datasync(f.File); err != nil {
		return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}
