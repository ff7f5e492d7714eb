package memory

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// cgroupMount is where systemd and container runtimes mount the cgroups of version 2. Version 1 has no memory.high.
const cgroupMount = "sys/fs/cgroup"

// throttleLimit returns the smallest memory.high of this process's cgroup and its ancestors, or 0 if none is set. That
// is MemoryHigh= of systemd, above which the kernel throttles the process. automemlimit reads only memory.max.
//
// A container without a cgroup namespace sees a path that its mount lacks. The root of its mount is its own cgroup.
func throttleLimit(root fs.FS) (limit uint64) {
	memberships, _ := fs.ReadFile(root, "proc/self/cgroup") // only Linux has it
	for line := range strings.Lines(string(memberships)) {
		group, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "0::/")
		if !ok {
			continue
		}
		for dir := path.Clean("/" + group); ; dir = path.Dir(dir) {
			text, _ := fs.ReadFile(root, path.Join(cgroupMount, dir, "memory.high")) // it may be missing, or say "max"
			if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil && (limit == 0 || n < limit) {
				limit = n
			}
			if dir == "/" {
				break
			}
		}
	}
	return limit
}
