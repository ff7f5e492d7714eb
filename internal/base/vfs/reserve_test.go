package vfs_test

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/vfs"
)

// TestReserve: a reserve is released in steps, down to keep bytes, and is not refilled while the released space may
// still be needed.
func TestReserve(t *testing.T) {
	const mib = 1 << 20
	dir := t.TempDir()
	r := vfs.NewReserve(filepath.Join(dir, "reserve"), 50*mib)
	require.EqualValues(t, 48*mib, r.Target(), "whole pieces")
	require.Zero(t, r.Held())
	require.NoError(t, r.Refill(0))
	require.EqualValues(t, r.Target(), r.Held())
	require.NoError(t, r.EnsureFree(mib, 0))
	require.EqualValues(t, r.Target(), r.Held(), "given up although there is room")

	var full *vfs.FullError
	err := r.EnsureFree(1<<60, 20*mib)
	require.ErrorAs(t, err, &full)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Contains(t, err.Error(), "the disk is full")
	require.EqualValues(t, 20*mib, r.Held())
	require.ErrorAs(t, r.EnsureFree(1<<60, 0), &full)
	require.Zero(t, r.Held())
	require.NoError(t, r.Refill(0))
	require.Zero(t, r.Held(), "taken back at once")

	again := vfs.NewReserve(filepath.Join(dir, "reserve"), 50*mib) // the next process
	require.NoError(t, again.Refill(1<<60))
	require.Zero(t, again.Held(), "taken from what has to stay free")
	require.NoError(t, again.Refill(0))
	require.EqualValues(t, again.Target(), again.Held())

	// Claimed space is not given to another caller.
	free, err := vfs.Free(dir)
	require.NoError(t, err)
	require.NoError(t, again.Claim(free/2, 48*mib))
	require.ErrorAs(t, again.Claim(free*3/4, 48*mib), &full)
	again.ReleaseClaim(free / 2)
	require.NoError(t, again.Claim(free/2, 48*mib))
}
