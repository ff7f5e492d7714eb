package soak

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/locuskv/locus/internal/base/child"
)

// Linux has two counters of written bytes, and both can be too high. That of a process counts a whole folio of the page
// cache, up to 2 MiB, whenever a part of it becomes dirty. That of a device includes other processes.

// bytesWritten returns what a process has written to disk, without the pages that were deleted before they got there.
func bytesWritten(pid int) (total int64, err error) {
	n, err := child.Counters(fmt.Sprintf("/proc/%d/io", pid), "write_bytes", "cancelled_write_bytes")
	if err != nil {
		return 0, err
	}
	return n[0] - n[1], nil
}

// deviceWritten returns what was written to the block device of a directory; 0 if it has none that reports this.
func deviceWritten(dir string) int64 {
	const sectorsField, sectorBytes = 6, 512
	var s unix.Stat_t
	if unix.Stat(dir, &s) != nil {
		return 0
	}
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(uint64(s.Dev)), unix.Minor(uint64(s.Dev))))
	fields := strings.Fields(string(text))
	if err != nil || len(fields) <= sectorsField {
		return 0
	}
	sectors, _ := strconv.ParseInt(fields[sectorsField], 10, 64)
	return sectors * sectorBytes
}
