package machine

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// bootID returns the kernel's boot ID. LXC and systemd-nspawn mount a file with another ID over it. That one does not
// count, because it would make a container look like a machine of its own.
func bootID() (string, bool) {
	const path = "/proc/sys/kernel/random/boot_id"
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil || fs.Type != unix.PROC_SUPER_MAGIC {
		return "", false
	}
	text, err := os.ReadFile(path)
	return strings.TrimSpace(string(text)), err == nil
}
