package machine

import "golang.org/x/sys/unix"

func bootID() (string, bool) {
	id, err := unix.Sysctl("kern.bootsessionuuid")
	return id, err == nil
}
