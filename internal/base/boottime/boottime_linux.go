package boottime

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// system returns the time since the machine started, its sleep included (CLOCK_BOOTTIME). Go's own monotonic clock is
// CLOCK_MONOTONIC, which stands still while a virtual machine is suspended and others go on.
func system() time.Duration {
	var t unix.Timespec
	// The call never blocks. unix.ClockGettime would tell the scheduler of it, which wakes Go's monitor thread.
	_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0)
	if errno != 0 {
		panic("boottime: " + errno.Error()) // Linux has the clock since 2.6.39
	}
	return time.Duration(t.Nano())
}
