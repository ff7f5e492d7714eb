package engine

import (
	"os"
	"syscall"
)

// Size implements Engine. It counts allocated blocks, not file lengths, because memtable logs are sparse.
func (b *Badger) Size() int64 {
	entries, err := os.ReadDir(b.dir)
	if err != nil {
		return 0
	}
	total := int64(0)
	for _, e := range entries {
		if info, err := e.Info(); err == nil { // otherwise the file was removed in the meantime
			total += blocks(info)
		}
	}
	return total
}

// blocks is how many bytes of disk space a file takes.
func blocks(info os.FileInfo) int64 {
	const blockBytes = 512 // the unit of st_blocks on every file system
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Blocks * blockBytes
	}
	return info.Size()
}
