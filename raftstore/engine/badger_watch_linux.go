package engine

import (
	"errors"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/locuskv/locus/internal/base/boottime"
)

// watchDir calls made with the base name of each file that is created in a directory, until it is closed.
func watchDir(dir string, made func(name string)) (io.Closer, error) {
	if boottime.InFakeTime() {
		return pollDir(dir, made) // waiting for inotify would stop the clock
	}
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENOSYS) {
		return pollDir(dir, made) // no inotify instance is left (fs.inotify.max_user_instances), or there is no inotify
	}
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	if _, err := unix.InotifyAddWatch(fd, dir, unix.IN_CREATE); err != nil {
		_ = unix.Close(fd)
		if errors.Is(err, unix.ENOSPC) { // no inotify watch is left (fs.inotify.max_user_watches); the disk is not full
			return pollDir(dir, made)
		}
		return nil, os.NewSyscallError("inotify_add_watch", err)
	}
	w := &watch{File: os.NewFile(uintptr(fd), "inotify"), ended: make(chan struct{})}
	go w.run(made)
	return w, nil
}

type watch struct {
	*os.File
	ended chan struct{}
}

// Close stops the watch and waits until a running callback has returned.
func (w *watch) Close() error {
	err := w.File.Close()
	<-w.ended
	return err
}

func (w *watch) run(made func(name string)) {
	defer close(w.ended)
	buf := make([]byte, 64<<10)
	for {
		n, err := w.Read(buf)
		if err != nil {
			return // closed
		}
		for rest := buf[:n]; len(rest) >= unix.SizeofInotifyEvent; {
			event := (*unix.InotifyEvent)(unsafe.Pointer(&rest[0]))
			name := rest[unix.SizeofInotifyEvent : unix.SizeofInotifyEvent+event.Len]
			rest = rest[unix.SizeofInotifyEvent+event.Len:]
			if event.Mask&unix.IN_CREATE != 0 {
				made(unix.ByteSliceToString(name))
			}
		}
	}
}
