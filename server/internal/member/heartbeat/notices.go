package heartbeat

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/placement"
)

// logStart logs that the placement driver begins its work here. If another node ran it before, that is a warning,
// because the node may be gone, and from here on this is the log with the driver's warnings.
func (h *DriverHost) logStart(term ids.Term) {
	previous := h.Finder.previousDriver()
	if previous == "" {
		h.Log.Info("placement driver starts here", "term", term)
		return
	}
	h.Log.Warn("the placement driver runs on this node from now on", "before", previous)
}

// previousDriver names the store whose node ran the driver before this one; see takeLast.
func (f *Finder) previousDriver() string {
	address := f.takeLast()
	if address == "" {
		return ""
	}
	for _, m := range f.Map.Nodes() {
		if m.Address == address {
			return storeName(m)
		}
	}
	return address
}

// logNotice logs what the placement driver tells operators. Stores have the names that "locus status" gives them.
func logNotice(log *slog.Logger, n placement.Notice) {
	stores := storeNames(n.Stores, n.More)
	switch n.Kind {
	case placement.StoresDead:
		log.Warn("stores are unresponsive and considered dead; their replicas are rebuilt on other stores where possible", "stores", stores)
	case placement.StoresBack:
		log.Warn("stores that were considered dead are responding again", "stores", stores)
	case placement.SpeedChanged:
		log.Warn("the speed of a store has changed; a slow store gets no leases", "stores", stores, "slow", cmp.Or(n.Stores[0].Slow, "no"))
	case placement.LostMajority:
		log.Warn("ranges have lost the majority of their replicas and take no requests; start the stores again, or see locus recover if they are gone for good",
			"ranges", n.Ranges, "lost", n.Lost, "of", n.All, "stores", stores)
	case placement.RegainedMajority:
		log.Warn("ranges have a majority of their replicas again", "ranges", n.Ranges, "lost", n.Lost, "of", n.All)
	}
}

func storeNames(stores []*locuspb.NodeInfo, more int) string {
	names := lists.Map(stores, storeName)
	out := strings.Join(names, ", ")
	if more > 0 {
		out += fmt.Sprintf(" and %d more", more)
	}
	return out
}

func storeName(s *locuspb.NodeInfo) string {
	return fmt.Sprintf("s%d (%s)", s.StoreId, cmp.Or(s.Address, "address not known"))
}
