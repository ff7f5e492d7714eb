package tablefile

import (
	"os"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestDirectLeavesThePageCacheAlone(t *testing.T) {
	content := build(1000, 3000)
	f := write(t, content)
	require.NoError(t, f.Sync())
	require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	mapped, err := unix.Mmap(int(f.Fd()), 0, len(content), unix.PROT_READ, unix.MAP_SHARED)
	require.NoError(t, err)
	defer func() { require.NoError(t, unix.Munmap(mapped)) }()
	cached := func() (pages int) {
		status := make([]byte, len(mapped)/os.Getpagesize()+1)
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&status[0])))
		require.Zero(t, errno)
		for _, s := range status {
			pages += int(s & 1)
		}
		return pages
	}
	if cached() > 0 || setDirect(f, true) != nil {
		t.Skip("the file system keeps files in memory, or has no direct I/O")
	}
	require.NoError(t, (&Verifier{Direct: true}).Verify(f.Name()))
	require.Zero(t, cached())
	require.NoError(t, (&Verifier{}).Verify(f.Name()))
	require.Positive(t, cached())
}
