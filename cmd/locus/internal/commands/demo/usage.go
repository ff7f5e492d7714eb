package demo

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/retry"
)

// sampleEvery is the time between two samples. Reading /proc takes microseconds.
const sampleEvery = 200 * time.Millisecond

// watchMemory samples the total anonymous memory of some processes. stop ends the sampling and returns the peak in
// bytes, or 0 if the system does not report it. It may be called more than once.
func watchMemory(pids func() []int) (stop func() int64) {
	ctx, cancel := context.WithCancel(context.Background())
	var sampler sync.WaitGroup
	var peak int64
	sampler.Go(func() {
		for err := error(nil); err == nil; err = retry.Sleep(ctx, sampleEvery) {
			usage, _ := child.UsageOf(pids()...)
			peak = max(peak, usage.Anon)
		}
	})
	return func() int64 {
		cancel()
		sampler.Wait()
		return peak
	}
}

// diskUsage returns the disk space that the files in a directory use, in bytes.
func diskUsage(dir string) (int64, error) {
	var sum int64
	err := filepath.WalkDir(dir, func(_ string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return ignoreMissing(err)
		}
		info, err := d.Info()
		if err != nil {
			return ignoreMissing(err)
		}
		sum += allocated(info)
		return nil
	})
	return sum, err
}

// ignoreMissing ignores files that a node removed during the walk.
func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
