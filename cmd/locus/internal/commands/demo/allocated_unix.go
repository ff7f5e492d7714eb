//go:build unix

package demo

import (
	"os"
	"syscall"
)

// allocated returns the bytes that a file takes on disk. For sparse and preallocated files they differ from its size.
func allocated(info os.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return int64(st.Blocks) * 512 // the unit of st_blocks, whatever the file system's own
	}
	return info.Size()
}
