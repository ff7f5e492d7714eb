package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/locuskv/locus/internal/protocol/share"
)

var keyspaceBytes = prometheus.NewDesc("locus_keyspace_bytes",
	"Size of the keys and values of each of the 10 largest keyspaces, in one replica. Only the placement driver's node has it.",
	[]string{"keyspace"}, nil)

// collectKeyspaces exports the sizes of keyspaces, if this node runs a placement driver that knows them.
func collectKeyspaces(ch chan<- prometheus.Metric, n *node) {
	if d, err := n.driverHost.Driver(); err == nil && d.CheckNodesReported() == nil {
		for _, k := range d.LargestKeyspaces() {
			ch <- prometheus.MustNewConstMetric(keyspaceBytes, gauge, float64(k.GetBytes()), k.Name)
		}
	}
}

// quotaUsage returns the keyspaces that are near their quota, if this node runs the placement driver.
func quotaUsage(n *node) []share.Usage {
	if d, err := n.driverHost.Driver(); err == nil {
		return d.QuotaUsage()
	}
	return nil
}
