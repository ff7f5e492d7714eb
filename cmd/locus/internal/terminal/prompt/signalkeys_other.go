//go:build !(linux || darwin || freebsd || netbsd || openbsd)

package prompt

// disableSignalKeys does nothing on this system. The editor disables the keys itself, after it has written its prompt.
func disableSignalKeys() error { return nil }
