package load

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

// CostOf returns the cost of a request that was executed, without the time of a function and the records of a scan. These
// vary too much for uniform sampling (Tracker.Spend).
func CostOf(req *locuspb.Request, resp *locuspb.Response) time.Duration {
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
	size := req.SizeVT()
	for _, m := range req.GetWrite().GetExtra() {
		size -= m.SizeVT() // they are sampled separately
	}
	return writeCost + perKiB(writeKiBCost, size)
}

// extraCost returns the cost of an extra mutation of a write. It shares the write's request, session result and entry,
// so its fixed cost is estimated at half that of a write.
func extraCost(m *locuspb.Mutation) time.Duration {
	return writeCost/2 + perKiB(writeKiBCost, m.SizeVT())
}

// ScanCost returns the cost of the records that a scan has returned.
func ScanCost(scan *locuspb.ScanResponse) time.Duration {
	size := 0
	for _, batch := range scan.GetBatches() {
		size += len(batch)
	}
	return perKiB(scanKiBCost, size)
}

// CallCost returns the cost of a function call: its run time, plus the cost of storing the bytes that it wrote.
func CallCost(ran time.Duration, written uint64) time.Duration {
	return ran + perKiB(writeKiBCost, int(written))
}

func perKiB(cost time.Duration, bytes int) time.Duration { return cost * time.Duration(bytes) >> 10 }
