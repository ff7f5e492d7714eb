package engine

import (
	"os"
	"syscall"
)

// Size implements Engine. It counts the tables of the tree, and the allocated blocks of the memtables' logs, which are
// sparse. It does not list the directory, which has tens of thousands of files in a large store.
func (b *Badger) Size() (total int64) {
	for _, l := range b.tables.pacer.tree.Levels() {
		total += l.Size
	}
	next := b.logs.first + int(b.logs.rotations.Load()) + 1
	for id := next; id >= next-b.tables.waits-2; id-- { // the next log, the active one, and those that are not flushed
		if info, err := os.Stat(memLogName(b.dir, id)); err == nil {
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
