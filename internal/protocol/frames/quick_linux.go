package frames

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// Go's sockets never block in the kernel, so the scheduler need not know of these calls. An ordinary system call would
// wake its monitor thread, which then polls every 20 µs.
const hasQuickCalls = true

// quickRead reads what has arrived. REQUIRES: b is not empty.
func quickRead(fd uintptr, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall(unix.SYS_READ, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// quickWrite returns how many bytes the kernel has taken, which is 0 after any error. REQUIRES: b is not empty.
func quickWrite(fd uintptr, b []byte) int {
	n, _, errno := unix.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	if errno != 0 {
		return 0
	}
	return int(n)
}
