package server

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/rpc"
)

// A component with a limit that users share adds it with n.alerts.Watch, where the component is assembled. That makes it
// appear in `locus status` and in the metrics. Its row in docs/operations/limits.md has the same name.

// reportOf describes a node for its heartbeat.
func reportOf(n *node) *locuspb.NodeInfo {
	info := n.self()
	var unreachable []uint64
	for _, other := range n.cmap.Nodes() {
		if other.State == heartbeat.StateUp && other.StoreId != info.StoreId && n.pool.Unreachable(other.Address, rpc.Raft) {
			unreachable = append(unreachable, other.StoreId)
		}
	}
	info.Alerts = n.alerts.Report(n.reporter.Unanswered(), unreachable, n.log)
	info.Speed = n.speed.Report(n.cmap.Nodes())
	return info
}

var (
	limitLabels   = []string{"limit", "object"}
	limitUsed     = prometheus.NewDesc("locus_limit_used", "Use of a limit that users share. One node reports a limit of the cluster.", limitLabels, nil)
	limitFullness = prometheus.NewDesc("locus_limit_fullness", "How close a shared limit is to refusing its largest user. At 1 it refuses.", limitLabels, nil)
	cutOffNodes   = prometheus.NewDesc("locus_nodes_cut_off", "Live nodes to which this node cannot send Raft messages.", nil, nil)
	nodeSlow      = prometheus.NewDesc("locus_node_slow", "1 if this node gets no leases because its links or its disk are slow.", nil, nil)
	unanswered    = prometheus.NewDesc("locus_heartbeat_unanswered_seconds", "For how long the heartbeats of this node have got no answer.", nil, nil)
)

func collectAlerts(ch chan<- prometheus.Metric, n *node) {
	for _, u := range n.alerts.Limits() {
		ch <- prometheus.MustNewConstMetric(limitUsed, gauge, float64(u.Used), u.Name, u.Object)
		ch <- prometheus.MustNewConstMetric(limitFullness, gauge, u.Fullness(), u.Name, u.Object)
	}
	ch <- prometheus.MustNewConstMetric(cutOffNodes, gauge, float64(n.alerts.CutOff()))
	ch <- prometheus.MustNewConstMetric(nodeSlow, gauge, boolValue(n.drain.Slow()))
	ch <- prometheus.MustNewConstMetric(unanswered, gauge, n.reporter.Unanswered().Round(time.Millisecond).Seconds())
}

// catalogUsage returns the use of the limits on users and functions, on the node that runs the placement driver.
func catalogUsage(n *node) []share.Usage {
	if _, err := n.driverHost.Driver(); err != nil {
		return nil
	}
	return append(n.authority.Usage(n.gate.Version()), n.functions.Usage()...)
}
