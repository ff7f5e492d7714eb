//go:build linux || darwin || freebsd || netbsd || openbsd

package prompt

import "golang.org/x/sys/unix"

// disableSignalKeys makes the terminal of the standard input deliver Ctrl-C as a character instead of as a signal.
func disableSignalKeys() error {
	mode, err := unix.IoctlGetTermios(unix.Stdin, getTermios)
	if err != nil {
		return err
	}
	mode.Lflag &^= unix.ISIG
	return unix.IoctlSetTermios(unix.Stdin, setTermios, mode)
}
