package alerts

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/protocol/share"
)

// countEvery is long because the kernel needs about a second to list a million mappings. At their usual pace,
// compactions add at most 2,000 in this time, and the warning begins 13,000 below Linux's default limit.
const countEvery = time.Minute

// CountMappings keeps the use of the limit on memory mappings up to date until ctx ends. The engine needs a mapping for
// each table, and stops at the limit.
func (b *Board) CountMappings(ctx context.Context) {
	count := func() {
		u := mappingUsage()
		b.mu.Lock()
		defer b.mu.Unlock()
		b.mappings = u
	}
	count()
	for range retry.Ticks(ctx, countEvery) {
		count()
	}
}

// mappingUsage returns nil on a system without Linux's /proc, such as macOS, which has no such limit.
func mappingUsage() []share.Usage {
	u := share.Usage{Name: share.Mappings}
	limit, _ := os.ReadFile("/proc/sys/vm/max_map_count") // Sscan fails without it
	if _, err := fmt.Sscan(string(limit), &u.Max); err != nil {
		return nil
	}
	list, err := os.Open("/proc/self/maps")
	if err != nil {
		return nil
	}
	defer list.Close()
	for lines := bufio.NewScanner(list); lines.Scan(); {
		u.Used++
	}
	return []share.Usage{u}
}
