package vfs

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// FullError says that a disk has too little space for what has to be written. It unwraps to ENOSPC.
type FullError struct {
	Dir  string // a directory on the disk
	Free int64  // bytes
	Need int64  // bytes
}

func (e *FullError) Error() string {
	return fmt.Sprintf("the disk is full (%v): %s has %d MiB free, and needs %d MiB to continue", syscall.ENOSPC, e.Dir, e.Free>>20, (e.Need+1<<20-1)>>20)
}

// Unwrap returns ENOSPC.
func (e *FullError) Unwrap() error { return syscall.ENOSPC }

// Free is how many bytes can still be written to the disk of a directory. It is math.MaxInt64 where the file system
// reports no size, like a tmpfs without a limit.
func Free(dir string) (int64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	if s.Blocks == 0 {
		return math.MaxInt64, nil
	}
	return int64(s.Bavail) * int64(s.Bsize), nil
}

const (
	// reserveStep is the unit in which a reserve is released and refilled.
	reserveStep = 16 << 20
	// After a release, the reserve is not refilled for refillDelay, so that whoever needed the space has time to write
	// to it.
	refillDelay = 10 * time.Second
)

// Reserve is a file that holds back space on a disk for when the disk is full, because a store needs some space to
// delete, to compact and to start. The space is released in steps, and taken back when there is enough free space
// again. The size of the reserve is the file's length, so it survives a restart.
//
// Another process may use the released space first. That can't be prevented here.
type Reserve struct {
	name   string
	target int64

	mu       sync.Mutex
	released time.Time // when a step was last released
	claimed  int64     // bytes of free space that were claimed and are not written to yet
}

// NewReserve returns the reserve in a file, which need not exist. It takes no space until Refill is called. With a
// target below one step there is no reserve: EnsureFree then only checks the free space.
func NewReserve(name string, target int64) *Reserve {
	return &Reserve{name: name, target: target &^ (reserveStep - 1)}
}

// Target is how many bytes the reserve should hold.
func (r *Reserve) Target() int64 { return r.target }

// Held is how many bytes the reserve holds.
func (r *Reserve) Held() int64 {
	if info, err := os.Stat(r.name); err == nil {
		return info.Size()
	}
	return 0
}

// EnsureFree returns nil if so many bytes are free on the disk, not counting claimed space. If they are not, it
// releases the reserve for them, down to keep bytes. If that is not enough the error is a *FullError.
func (r *Reserve) EnsureFree(bytes, keep int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ensureFree(bytes, keep)
}

// Claim is EnsureFree for a file whose blocks are allocated later. Until ReleaseClaim is called, no other caller gets
// the same space.
func (r *Reserve) Claim(bytes, keep int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.ensureFree(bytes, keep); err != nil {
		return err
	}
	r.claimed += bytes
	return nil
}

// ReleaseClaim ends a claim of so many bytes.
func (r *Reserve) ReleaseClaim(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claimed -= bytes
}

func (r *Reserve) ensureFree(bytes, keep int64) error {
	dir := filepath.Dir(r.name)
	for {
		free, err := Free(dir)
		if err != nil || free-r.claimed >= bytes {
			return err
		}
		held := r.Held()
		if held == 0 || held <= keep {
			return &FullError{Dir: dir, Free: max(0, free-r.claimed), Need: bytes}
		}
		r.released = time.Now()
		if err := os.Truncate(r.name, max(0, keep, held-reserveStep)); err != nil {
			return err
		}
	}
}

// Refill takes back what was released, in steps, for as long as more than spare bytes stay free.
func (r *Reserve) Refill(spare int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	held := r.Held()
	if held >= r.target || !r.released.IsZero() && time.Since(r.released) < refillDelay {
		return nil
	}
	f, err := os.OpenFile(r.name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing was written
	for held < r.target {
		free, err := Free(filepath.Dir(r.name))
		if err != nil || free-r.claimed < reserveStep+spare {
			return err
		}
		next := min(r.target, held+reserveStep)
		if err := preallocate(osFile{f}, next); errors.Is(err, syscall.ENOSPC) {
			return nil // another process has taken the space
		} else if err != nil {
			return err
		}
		held = next
	}
	return nil
}

// preallocate restores the old length if there is too little space: a file system may leave the file partly extended.
func preallocate(f File, size int64) error {
	old, err := f.Size()
	if err != nil {
		return err
	}
	if err = f.Preallocate(size); errors.Is(err, syscall.ENOSPC) {
		return errors.Join(err, f.Truncate(old))
	}
	return err
}

// FS returns fsys with the reserve behind it: an operation that fails for lack of space is retried once after the
// reserve has released some. Preallocation leaves claimed space alone and releases the reserve only down to keep bytes;
// writes may use all of it.
func (r *Reserve) FS(fsys FS, keep int64) FS { return reservedFS{FS: fsys, r: r, keep: keep} }

type reservedFS struct {
	FS
	r    *Reserve
	keep int64
}

// slack is for the file system's own blocks, beside those of the file.
const slack = 1 << 20

// freeForRetry releases space for a second try if err is ENOSPC. Otherwise it returns err.
func (f reservedFS) freeForRetry(err error, bytes, keep int64) error {
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	return f.r.EnsureFree(bytes+slack, keep)
}

func (f reservedFS) Create(name string) (File, error) {
	file, err := f.FS.Create(name)
	if err != nil {
		if err := f.freeForRetry(err, 0, 0); err != nil {
			return nil, err
		}
		if file, err = f.FS.Create(name); err != nil {
			return nil, err
		}
	}
	return reservedFile{File: file, fs: f}, nil
}

func (f reservedFS) OpenReadWrite(name string) (File, error) {
	file, err := f.FS.OpenReadWrite(name)
	if err != nil {
		return nil, err
	}
	return reservedFile{File: file, fs: f}, nil
}

type reservedFile struct {
	File
	fs reservedFS
}

// WriteAt writes all of p again after a failure: the same bytes at the same place.
func (f reservedFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	if err == nil {
		return n, nil
	}
	if err := f.fs.freeForRetry(err, int64(len(p)), 0); err != nil {
		return n, err
	}
	return f.File.WriteAt(p, off)
}

func (f reservedFile) Preallocate(size int64) error {
	old, err := f.File.Size()
	if err != nil || old >= size {
		return err
	}
	if err := f.fs.r.EnsureFree(size-old+slack, f.fs.keep); err != nil {
		return err
	}
	return preallocate(f.File, size)
}
