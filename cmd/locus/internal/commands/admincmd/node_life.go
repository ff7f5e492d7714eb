package admincmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/retry"
)

const (
	// stopWait is how long a drain waits for the node to become safe to stop. After a restart of another node, its replicas
	// need a moment to catch up.
	stopWait = 5 * time.Second
	// statusPoll is the time between two requests for the status of a node.
	statusPoll = 200 * time.Millisecond
	// progressEvery is the time between two lines about a decommission under way.
	progressEvery = 5 * time.Second
)

// onStore prepares a command whose argument is the id of a store.
func onStore(f func(context.Context, *client.DB, client.StoreID) error) cli.Prepare {
	return func(args []string) (cli.Action, error) {
		id, err := number("store", args[0])
		if err != nil {
			err = fmt.Errorf(`%w: see "locus node list"`, err)
		}
		return func(ctx context.Context, db *client.DB) error { return f(ctx, db, client.StoreID(id)) }, err
	}
}

func nodeStatus(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "status STORE", Short: "Show whether a node is safe to stop, and its decommission progress",
		Example: "  locus node status 3", Args: cli.ExactArgs(1),
	}
	c.RunE = env.WithDeadline(onStore(func(ctx context.Context, db *client.DB, id client.StoreID) error {
		return showNode(ctx, env, db, id)
	}))
	return c
}

func nodeDrain(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "drain STORE", Short: "Move all leases off a node, and report whether it is safe to stop",
		Long: `Move all leases off a node. It gets no new ones until it is restarted or recommissioned, and keeps its replicas.

The exit status is 0 if the node is safe to stop: every range with a voter there has a majority of caught-up voters without
it. Otherwise it is 1, and the node keeps draining.`,
		Example: "  locus node drain 3 && systemctl restart locus && locus status --wait", Args: cli.ExactArgs(1),
	}
	c.RunE = env.WithDeadline(onStore(func(ctx context.Context, db *client.DB, id client.StoreID) error {
		if err := db.DrainNode(ctx, id); err != nil {
			return err
		}
		st, err := db.NodeStatus(ctx, id)
		for began := time.Now(); err == nil && !st.SafeToStop && time.Since(began) < stopWait && retry.Sleep(ctx, statusPoll) == nil; {
			st, err = db.NodeStatus(ctx, id)
		}
		if err == nil {
			err = printNodeStatus(env, st)
		}
		if err == nil && !st.SafeToStop {
			return fmt.Errorf(`store %d is not safe to stop; it drains until it is restarted, or "locus node recommission %d"`, id, id)
		}
		return err
	}))
	return c
}

func nodeDecommission(env *cli.Env) *cobra.Command {
	var detach bool
	c := &cobra.Command{
		Use: "decommission STORE", Short: "Move all data off a node and remove it from the cluster permanently",
		Long: `Move all leases and replicas off a node, which may be dead. Each replica is rebuilt elsewhere before it is removed.
Then the node has left permanently, its process exits with status 0, and its directory can be deleted.

The command waits for that, without a limit unless --timeout is given. The decommission continues without it, until
"locus node recommission". A range keeps its last replica that can be read ten minutes back, so in a cluster that is younger
than that, or has just moved replicas, the last ones wait up to ten minutes.`,
		Example: "  locus node decommission 3\n  locus node decommission 3 --detach && locus node status 3", Args: cli.ExactArgs(1),
	}
	c.Flags().BoolVar(&detach, "detach", false, "return once the decommission has begun")
	c.RunE = env.WithChosenDeadline(onStore(func(ctx context.Context, db *client.DB, id client.StoreID) error {
		if st, err := db.Status(ctx); err == nil && st.LocalView != nil && st.FaultTolerance != nil && st.FaultTolerance.WithoutMajority > 0 {
			return &client.UnavailableError{Reason: `a decommission needs a quorum: start the missing nodes, or see "locus recover" if they are gone for good`}
		}
		if err := db.BeginDecommission(ctx, id); err != nil {
			return err
		}
		if detach {
			return showNode(ctx, env, db, id)
		}
		waiting, stop := context.WithCancel(ctx)
		told := make(chan struct{})
		go func() {
			defer close(told)
			tellDecommission(waiting, env, db, id)
		}()
		err := db.DecommissionNode(ctx, id)
		stop()
		<-told
		if errors.Is(err, context.DeadlineExceeded) {
			return cli.WithAdvice(err, fmt.Sprintf(`the decommission continues: see "locus node status %d"`, id))
		}
		if err != nil {
			return err
		}
		return showNode(ctx, env, db, id)
	}))
	return c
}

// tellDecommission prints how far a decommission is whenever that has changed, until ctx ends.
func tellDecommission(ctx context.Context, env *cli.Env, db *client.DB, id client.StoreID) {
	last := ""
	for pause := time.Second; retry.Sleep(ctx, pause) == nil; pause = progressEvery {
		st, err := db.NodeStatus(ctx, id)
		if err != nil || !st.Leaving {
			continue
		}
		state := fmt.Sprint(st.Replicas, st.Waits)
		if state == last {
			continue
		}
		line := remainderText(st)
		last = state
		if len(st.Waits) > 0 {
			line += "; " + obstacleText(st.Waits[0], " waits: ")
		}
		fmt.Fprintln(env.Err, line)
	}
}

func nodeRecommission(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "recommission STORE", Short: "Cancel the drain or the decommission of a node that has not left yet",
		Example: "  locus node recommission 3", Args: cli.ExactArgs(1),
	}
	c.RunE = env.WithDeadline(onStore(func(ctx context.Context, db *client.DB, id client.StoreID) error {
		if err := db.RecommissionNode(ctx, id); err != nil {
			return err
		}
		return showNode(ctx, env, db, id)
	}))
	return c
}

func showNode(ctx context.Context, env *cli.Env, db *client.DB, id client.StoreID) error {
	st, err := db.NodeStatus(ctx, id)
	if err != nil {
		return err
	}
	return printNodeStatus(env, st)
}

// nodeStatusJSON is the status of a node in --output json.
type nodeStatusJSON struct {
	nodeJSON
	Bytes          uint64         `json:"bytes"`
	KeptLeases     uint64         `json:"kept_leases"`
	SafeToStop     bool           `json:"safe_to_stop"`
	Unsafe         []obstacleJSON `json:"unsafe"`
	UnsafeRanges   uint64         `json:"unsafe_ranges"`
	ReplicasBefore uint64         `json:"replicas_before"`
	BytesPerSecond uint64         `json:"bytes_per_second"`
	Remaining      float64        `json:"remaining_seconds"`
	Waits          []obstacleJSON `json:"waits"`
	WaitingRanges  uint64         `json:"waiting_ranges"`
}

type obstacleJSON struct {
	Range  client.RangeID `json:"range,omitempty"`
	Reason string         `json:"reason"`
}

func toObstaclesJSON(list []client.Obstacle) (out []obstacleJSON) {
	for _, o := range list {
		out = append(out, obstacleJSON(o))
	}
	return out
}

func printNodeStatus(env *cli.Env, st client.NodeStatus) error {
	if env.JSON() {
		return output.JSON(env.Out, nodeStatusJSON{
			toNodeJSON(st.NodeInfo), st.Bytes, st.KeptLeases, st.SafeToStop, toObstaclesJSON(st.Unsafe), st.UnsafeRanges,
			st.ReplicasBefore, st.BytesPerSecond, st.Remaining.Seconds(), toObstaclesJSON(st.Waits), st.WaitingRanges,
		})
	}
	text := fmt.Sprintf("store %d at %s ", st.Store, st.Address)
	switch {
	case st.State == "left":
		_, err := fmt.Fprintf(env.Out, "store %d has left the cluster for good\n", st.Store) // another store may have its address
		return err
	case st.Leaving && st.State != "up":
		text += "is " + st.State + ", and is being decommissioned: " + remainderText(st)
	case st.Leaving:
		text += "is being decommissioned: " + remainderText(st)
	default:
		text += fmt.Sprintf("is %s: %s, %s, %s", stateOf(st.NodeInfo), output.Quantity(st.Replicas, "replica"), output.Bytes(st.Bytes), output.Quantity(st.Leases, "lease"))
	}
	if st.Draining && st.KeptLeases > 0 {
		text += fmt.Sprintf("; no other node can take %s of them", output.Count(st.KeptLeases))
	}
	if st.SafeToStop {
		text += "\nsafe to stop   yes"
	}
	text += obstacleLines("safe to stop   no: ", st.Unsafe, st.UnsafeRanges, " would have no majority, because ")
	text += obstacleLines("waits          ", st.Waits, st.WaitingRanges, ": ")
	return env.Println(text)
}

// remainderText says how much of a decommission is left.
func remainderText(st client.NodeStatus) string {
	text := fmt.Sprintf("%s of %s left, %s", output.Count(st.Replicas), output.Quantity(st.ReplicasBefore, "replica"), output.Bytes(st.Bytes))
	if st.BytesPerSecond > 0 {
		text += fmt.Sprintf(" at %s/s", output.Bytes(st.BytesPerSecond))
	}
	if st.Remaining > 0 {
		text += ", about " + output.Duration(max(st.Remaining.Round(time.Second), time.Second))
	}
	return text
}

// obstacleLines returns a line for each obstacle, each behind a line break, and says how many of all ranges are left out.
func obstacleLines(heading string, list []client.Obstacle, all uint64, between string) (text string) {
	indent := "\n" + strings.Repeat(" ", len(heading))
	for i, o := range list {
		if i == 0 {
			text += "\n" + heading
		} else {
			text += indent
		}
		text += obstacleText(o, between)
	}
	if all > uint64(len(list)) {
		text += indent + "and " + output.Quantity(all-uint64(len(list)), "more range")
	}
	return text
}

func obstacleText(o client.Obstacle, between string) string {
	if o.Range == 0 {
		return o.Reason
	}
	return fmt.Sprintf("range %d%s%s", o.Range, between, o.Reason)
}
