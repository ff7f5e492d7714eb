package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

// NodeCommand returns "locus node".
func NodeCommand(env *cli.Env) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Short: "List the nodes of the cluster",
		Example: "  locus node list\n  locus node list --output json", Args: cli.ExactArgs(0),
	}
	list.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		nodes, err := db.Nodes(ctx)
		if err != nil {
			return err
		}
		return printNodes(env, nodes)
	}))
	return cli.CommandGroup("node", "List, drain and decommission nodes", "  locus node list\n  locus node drain 3\n  locus node decommission 3",
		list, nodeStatus(env), nodeDrain(env), nodeDecommission(env), nodeRecommission(env))
}

// nodeJSON is a node in --output json.
type nodeJSON struct {
	Store          uint64  `json:"store"`
	ID             string  `json:"id"`
	State          string  `json:"state"`
	Address        string  `json:"address"`
	HTTP           string  `json:"http"`
	Gossip         string  `json:"gossip"`
	Version        string  `json:"version"`
	Replicas       uint64  `json:"replicas"`
	Leases         uint64  `json:"leases"`
	UsedBytes      uint64  `json:"used_bytes"`
	AvailableBytes uint64  `json:"available_bytes"`
	NearlyFull     bool    `json:"nearly_full"`
	ClockOff       bool    `json:"clock_off"`
	ClockOffset    float64 `json:"clock_offset_seconds"`
	Heartbeat      float64 `json:"seconds_since_heartbeat"`
	Unheard        bool    `json:"heartbeat_unknown"` // the true value of seconds_since_heartbeat may be larger
	Zone           string  `json:"zone"`
	Region         string  `json:"region"`
	RangeBytes     uint64  `json:"range_bytes"`
	Draining       bool    `json:"draining"`
	Leaving        bool    `json:"leaving"`        // it is being decommissioned
	Slow           string  `json:"slow,omitempty"` // the reason
	localViewJSON
}

func toNodeJSON(n client.NodeInfo) nodeJSON {
	return nodeJSON{
		uint64(n.Store), n.ID, n.State, n.Address, n.HTTPAddress, n.GossipAddress, n.Version, n.Replicas, n.Leases,
		n.UsedBytes, n.AvailableBytes, n.NearlyFull, n.ClockOff, n.ClockOffset.Seconds(), n.SinceHeartbeat.Seconds(), n.Unheard,
		n.Zone, n.Region, n.RangeBytes, n.Draining, n.Leaving, n.Slow, toLocalViewJSON(n.LocalView),
	}
}

// stateOf returns the state of a node in one word.
func stateOf(n client.NodeInfo) string {
	switch {
	case n.State == "up" && n.Leaving:
		return "leaving"
	case n.State == "up" && n.Draining:
		return "draining"
	case n.State == "up" && n.Slow != "":
		return "slow"
	}
	return n.State
}

// clockOf formats the offset of a node's wall clock from the others'.
func clockOf(n client.NodeInfo) string {
	text := fmt.Sprintf("%+d ms", n.ClockOffset.Milliseconds())
	if n.ClockOff {
		text += ", off"
	}
	return text
}

func printNodes(env *cli.Env, nodes []client.NodeInfo) error {
	if env.JSON() {
		return output.JSON(env.Out, lists.Map(nodes, toNodeJSON))
	}
	if len(nodes) > 0 {
		noteLocalView(env, nodes[0].LocalView)
	}
	headings := []string{">store", "state", "address", "http", ">replicas", ">leases", ">used", ">clock", ">heartbeat", "version"}
	if slices.ContainsFunc(nodes, func(n client.NodeInfo) bool { return n.Region != "" }) {
		headings = append(headings, "zone", "region")
	} else if slices.ContainsFunc(nodes, func(n client.NodeInfo) bool { return n.Zone != "" }) {
		headings = append(headings, "zone")
	}
	t := output.NewTable(append(headings, ">data")...)
	for _, n := range nodes {
		used := output.Bytes(n.UsedBytes)
		clock := clockOf(n)
		leases := output.Count(n.Leases)
		if n.State != "up" {
			leases = "-" // others lead its ranges by now
		}
		if n.State == "dead" {
			used, clock = "-", "-" // these values are from its last heartbeat, and may be outdated
		}
		row := []string{fmt.Sprint(n.Store), stateOf(n), n.Address, n.HTTPAddress, output.Count(n.Replicas), leases,
			used, clock, heartbeatOf(n), n.Version, cmp.Or(n.Zone, "-"), cmp.Or(n.Region, "-")}
		t.Row(append(row[:len(headings)], output.Bytes(n.RangeBytes))...)
	}
	return t.Write(env.Out, "")
}

// heartbeatOf formats the time since the last heartbeat of a node.
func heartbeatOf(n client.NodeInfo) string {
	since := output.Duration(n.SinceHeartbeat.Round(time.Millisecond))
	switch {
	case n.LocalView != nil:
		return "-"
	case n.Unheard:
		return "over " + since + " ago"
	default:
		return since + " ago"
	}
}
