//go:build !linux

package vfs

import "os"

func datasync(f *os.File) error { return f.Sync() }

func reserve(*os.File, int64) error { return nil }

// Allocate does nothing here.
func Allocate(*os.File, int64) error { return nil }
