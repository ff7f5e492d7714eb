package alerts

import (
	"fmt"
	"os"
	"runtime/debug"

	"github.com/locuskv/locus/internal/protocol/share"
)

// OverBudget returns the anonymous memory of the process if that exceeds the node's budget, and otherwise nothing.
//
// A process may have more than one node, or other work. The limit of its garbage collector tells what all of that may
// take, so the budget is at least the one from which a node would derive that limit. Without a limit, or without
// Linux's /proc, nothing is reported.
func OverBudget(budget int64) []share.Usage {
	var size, resident, mapped int64
	pages, _ := os.ReadFile("/proc/self/statm") // without it, all numbers stay 0
	_, _ = fmt.Sscan(string(pages), &size, &resident, &mapped)
	used := (resident - mapped) * int64(os.Getpagesize())

	heapLimit := debug.SetMemoryLimit(-1) // a negative number only reads it
	if used <= budget || used-used/10 <= heapLimit {
		return nil
	}
	return []share.Usage{{Name: share.Memory, Used: used, Max: budget}}
}
