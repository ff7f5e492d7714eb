package vfs

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// A child process has a copy of each descriptor until its exec. Without an explicit unlock, that copy keeps the lock, and
// a node that restarts in the parent process finds its own directory locked.
func TestLockIsReleasedWhileItsDescriptorIsShared(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	lock, err := OS().Lock(name)
	require.NoError(t, err)
	shared, err := unix.Dup(int(lock.(osLock).f.Fd()))
	require.NoError(t, err)
	defer unix.Close(shared)
	require.NoError(t, lock.Close())

	lock, err = OS().Lock(name)
	require.NoError(t, err)
	require.NoError(t, lock.Close())
}
