package engine

import (
	"io"
	"os"
	"time"

	"github.com/locuskv/locus/internal/base/boottime"
)

// pollDir implements watchDir by polling, for systems without file notifications.
func pollDir(dir string, made func(name string)) (io.Closer, error) {
	p := &poll{stop: make(chan struct{}), ended: make(chan struct{})}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	known := make(map[string]bool, len(entries))
	for _, e := range entries {
		known[e.Name()] = true
	}
	go func() {
		defer close(p.ended)
		every := 10 * time.Millisecond
		if boottime.InFakeTime() {
			every = 250 * time.Millisecond // listing the directory more often would be half of the cost of an idle node
		}
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-p.stop:
				return
			case <-tick.C:
			}
			entries, err := os.ReadDir(dir)
			if err != nil {
				continue
			}
			now := make(map[string]bool, len(entries))
			for _, e := range entries {
				now[e.Name()] = true
				if !known[e.Name()] {
					made(e.Name())
				}
			}
			known = now
		}
	}()
	return p, nil
}

type poll struct{ stop, ended chan struct{} }

func (p *poll) Close() error {
	close(p.stop)
	<-p.ended
	return nil
}
