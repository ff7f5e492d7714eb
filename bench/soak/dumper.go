package soak

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/internal/base/retry"
)

const (
	maxDumps   = 5
	dumpPause  = 30 * time.Second // so that one stall does not use up all dumps
	dumpWithin = 5 * time.Second
)

// dumper saves the stacks of the nodes' goroutines while the second client waits.
type dumper struct {
	cluster *cluster.Cluster
	begun   time.Time
	files   []string // may be read when run has returned
}

func (d *dumper) run(ctx context.Context, slow <-chan struct{}) {
	for dumps := 0; dumps < maxDumps; {
		select {
		case <-ctx.Done():
			return
		case <-slow:
		}
		d.dump(ctx)
		dumps++
		if retry.Sleep(ctx, dumpPause) != nil {
			return
		}
	}
}

// dump writes a file for each node, named after the second of the run. The file of a node that does not answer has the
// error.
func (d *dumper) dump(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, dumpWithin)
	defer cancel()
	nodes, at := d.cluster.Nodes(), time.Since(d.begun)/time.Second
	files := make([]string, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			text, err := n.Goroutines(ctx)
			if err != nil {
				text = fmt.Appendln(nil, err)
			}
			name := filepath.Join(d.cluster.Dir(), fmt.Sprintf("goroutines-%ds-%s.txt", at, n.Name()))
			if os.WriteFile(name, text, 0o600) == nil {
				files[i] = name
			}
		})
	}
	wg.Wait()
	d.files = append(d.files, slices.DeleteFunc(files, func(name string) bool { return name == "" })...)
}
