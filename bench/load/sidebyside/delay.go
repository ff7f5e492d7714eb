package sidebyside

import (
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load"
)

// Delay describes the delayed links of a comparison.
type Delay struct {
	// RTT is added to each round trip. Measured is a round trip through a proxy before any store has started.
	RTT      load.Micros `json:"rtt_us"`
	Measured load.Micros `json:"measured_rtt_us"`
}

// measureDelay returns nil if the links have no delay.
func measureDelay(links *cluster.Links, rtt time.Duration) (*Delay, error) {
	if rtt == 0 {
		return nil, nil
	}
	measured, err := links.MeasureRTT()
	return &Delay{load.Micros(rtt.Microseconds()), load.Micros(measured.Microseconds())}, err
}

func (d *Delay) String() string {
	return fmt.Sprintf("all links are delayed by %s per round trip; measured: %s", d.RTT.Duration(), d.Measured.Duration())
}

// checkDelayed returns an error if a store was too fast to have used the delayed links. Any operation needs a round trip from
// the client, and a write needs another one between the nodes.
func checkDelayed(r *load.Report, rtt time.Duration) error {
	for _, o := range r.Kinds {
		least := 2 * rtt
		if slices.Contains([]load.Kind{load.Get, load.Scan}, o.Kind) {
			least = rtt
		}
		if o.Ops > 0 && o.P50.Duration() < least {
			return fmt.Errorf("a link escapes the delay: the median %s took %s instead of at least %s", o.Kind, o.P50.Duration(), least)
		}
	}
	return nil
}
