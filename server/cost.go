package server

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// What requests cost their leaseholder in CPU time. Go has no clock of a goroutine's CPU time, and most of a request's
// cost arises in batches on other goroutines, so these are constants, from BenchmarkRequestCost. Placement compares ranges
// with each other, so their ratios matter more than their size.
const (
	readCost      = 6 * time.Microsecond
	readKiBCost   = 1500 * time.Nanosecond
	scanStartCost = 13 * time.Microsecond
	scanKiBCost   = 4 * time.Microsecond
	writeCost     = 50 * time.Microsecond
	writeKiBCost  = 5 * time.Microsecond
)

// costOf returns the cost of a request that was executed, without the time of a function and the records of a scan. These
// vary too much for uniform sampling (loads.spend).
func costOf(req *locuspb.Request, resp *locuspb.Response) time.Duration {
	switch op := req.Op.(type) {
	case *locuspb.Request_Get:
		return readCost + perKiB(readKiBCost, len(resp.GetGet().GetValue()))
	case *locuspb.Request_Scan:
		return scanStartCost
	case *locuspb.Request_Call:
		if op.Call.ReadOnly {
			return readCost + perKiB(readKiBCost, len(op.Call.Argument)+len(resp.GetCall().GetResult()))
		}
	}
	return writeCost + perKiB(writeKiBCost, req.SizeVT())
}

// scanCost returns the cost of the records that a scan has returned.
func scanCost(scan *locuspb.ScanResponse) time.Duration {
	size := 0
	for _, batch := range scan.GetBatches() {
		size += len(batch)
	}
	return perKiB(scanKiBCost, size)
}

// callCost returns the cost of a function's call: its time, and that of storing what it has written.
func callCost(u *usage) time.Duration { return u.time + perKiB(writeKiBCost, int(u.bytesWritten)) }

func perKiB(cost time.Duration, bytes int) time.Duration { return cost * time.Duration(bytes) >> 10 }
