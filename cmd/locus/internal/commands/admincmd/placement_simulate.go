package admincmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/placement/simulate"
)

// unmetShown is how many ranges the text names whose rules can't be kept.
const unmetShown = 10

// whatIf holds the flags of "placement simulate".
type whatIf struct {
	load, save         string
	add                int
	addRegion          string
	stopRegions        []string
	addZone            string
	stopZones          []string
	stop, decommission []string
	rate               uint64 // MiB/s
}

func placementSimulate(env *cli.Env) *cobra.Command {
	var f whatIf
	c := &cobra.Command{
		Use: "simulate", Short: "Simulate what would move if nodes were added or lost",
		Long: `Run the placement driver's planner on a model of the cluster, and print what would move, how long that takes, and which
rules can't be satisfied. Nothing is changed. Unresponsive nodes count as dead.

The time begins when stopped nodes count as dead (--dead-after). It ignores that a range may wait for up to ten minutes
before it removes the last replica that can be read that far back.`,
		Example: "  locus placement simulate --add 2 --stop-zone b\n  locus placement simulate --save cluster.json\n" +
			"  locus placement simulate --view cluster.json --decommission 3",
		Args: cli.ExactArgs(0),
	}
	c.Flags().StringVar(&f.load, "view", "", "load the cluster from a file written by --save instead of contacting a node")
	c.Flags().StringVar(&f.save, "save", "", "write the cluster to a new file, as it is before the other flags change it")
	c.Flags().IntVar(&f.add, "add", 0, "number of empty nodes to add, each in the zone with the fewest nodes")
	c.Flags().StringVar(&f.addZone, "add-zone", "", "zone of the nodes added by --add")
	c.Flags().StringVar(&f.addRegion, "add-region", "", "region of the nodes added by --add")
	c.Flags().StringSliceVar(&f.stopRegions, "stop-region", nil, "regions that are lost, REGION,...")
	c.Flags().StringSliceVar(&f.stop, "stop", nil, "stores that are lost, STORE,...")
	c.Flags().StringSliceVar(&f.stopZones, "stop-zone", nil, "zones that are lost, ZONE,...")
	c.Flags().StringSliceVar(&f.decommission, "decommission", nil, "stores that are decommissioned, STORE,...")
	c.Flags().Uint64Var(&f.rate, "rate", simulate.DefaultRate>>20, "MiB per second that a node sends, and receives")
	live := env.WithChosenDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		cluster, err := liveCluster(ctx, db)
		if err != nil {
			return err
		}
		return simulatePlacement(ctx, env, cluster, &f)
	}))
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.validate(); err != nil {
			return cli.Usage(err)
		}
		if f.load == "" {
			return live(cmd, args)
		}
		cluster, err := readCluster(f.load)
		if err != nil {
			return err
		}
		return simulatePlacement(cmd.Context(), env, cluster, &f)
	}
	return c
}

func (f *whatIf) validate() error {
	switch {
	case f.rate < 1 || f.rate > 1<<20:
		return errors.New("--rate must be 1 to 1048576 MiB per second")
	case f.add < 0:
		return errors.New("--add can't be negative")
	case f.addZone != "" && f.add == 0:
		return errors.New("--add-zone needs --add")
	case f.addRegion != "" && f.add == 0:
		return errors.New("--add-region needs --add")
	case f.addRegion != "" && keys.CheckRegion(f.addRegion) != nil:
		return keys.CheckRegion(f.addRegion)
	case f.addZone != "":
		return keys.CheckZone(f.addZone)
	}
	return nil
}

// apply makes the changes that the flags ask for.
func (f *whatIf) apply(c *simulate.Cluster) error {
	for _, zone := range f.stopZones {
		if err := c.StopZone(zone); err != nil {
			return err
		}
	}
	for _, region := range f.stopRegions {
		if err := c.StopRegion(region); err != nil {
			return err
		}
	}
	for i, text := range slices.Concat(f.stop, f.decommission) {
		id, err := number("store", text)
		if err != nil {
			return err
		}
		store, err := c.Store(ids.StoreID(id))
		if err != nil {
			return err
		}
		if i < len(f.stop) {
			store.Dead = true
		} else {
			store.Leaving = true
		}
	}
	return c.AddInRegion(f.add, f.addRegion, f.addZone)
}

// liveCluster describes the cluster as it is. Moves under way count as not begun.
func liveCluster(ctx context.Context, db *client.DB) (*simulate.Cluster, error) {
	ranges, err := db.Ranges(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := db.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	spaces, err := db.Keyspaces(ctx)
	if err != nil {
		return nil, err
	}
	status, err := db.Status(ctx)
	if err != nil {
		return nil, err
	}
	c, rules := &simulate.Cluster{}, map[string]client.KeyspaceInfo{"(system)": status.SystemRules}
	for _, n := range nodes {
		c.Stores = append(c.Stores, simulate.Store{
			ID: ids.StoreID(n.Store), Region: n.Region, Zone: n.Zone, Dead: n.State != "up", Draining: n.Draining, Leaving: n.Leaving,
			Capacity: n.CapacityBytes, Available: n.AvailableBytes, Full: n.NearlyFull,
		})
	}
	for _, k := range spaces {
		k.Replicas = cmp.Or(k.Replicas, inventory.DefaultReplicas)
		rules[k.Name] = k
	}
	for _, r := range ranges {
		k := rules[r.Keyspace]
		out := simulate.Range{
			ID: ids.RangeID(r.ID), Bytes: r.Bytes, Work: r.Work, Replicas: k.Replicas,
			Regions: k.Regions(), Zones: k.Zones(), LeaseRegion: k.LeaseRegion, LeaseZone: k.LeaseZone, Strict: k.Strict,
		}
		for _, rep := range r.Replicas {
			if rep.Role == "voter" || rep.Role == "voter-incoming" {
				out.Voters = append(out.Voters, ids.StoreID(rep.Store))
				if rep.Store == r.Leaseholder {
					out.Leader = ids.StoreID(rep.Store)
				}
			}
		}
		c.Ranges = append(c.Ranges, out)
	}
	if err := c.Validate(); err != nil {
		return nil, fmt.Errorf("the cluster has changed while it was read; try again: %w", err)
	}
	return c, nil
}

func readCluster(path string) (*simulate.Cluster, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text = bytes.TrimPrefix(text, []byte("\ufeff"))
	c, d := &simulate.Cluster{}, json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	line := func(offset int64) int { return 1 + bytes.Count(text[:offset], []byte("\n")) }
	var syntax *json.SyntaxError
	var wrongType *json.UnmarshalTypeError
	switch err = d.Decode(c); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("it is empty or truncated")
	case errors.As(err, &syntax):
		err = fmt.Errorf("line %d: %w", line(syntax.Offset), err)
	case errors.As(err, &wrongType):
		err = fmt.Errorf("line %d: %s is invalid for %s", line(wrongType.Offset), wrongType.Value, cmp.Or(wrongType.Field, "a cluster"))
	case err != nil:
	case len(bytes.TrimSpace(text[d.InputOffset():])) > 0:
		err = fmt.Errorf("unexpected trailing data in line %d", line(d.InputOffset()))
	default:
		err = c.Validate()
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not a valid cluster file from --save (JSON in UTF-8): %w", path, err)
	}
	return c, nil
}

func saveCluster(path string, c *simulate.Cluster) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	return errors.Join(output.JSON(f, c), f.Close())
}

func simulatePlacement(ctx context.Context, env *cli.Env, c *simulate.Cluster, f *whatIf) error {
	changed := &simulate.Cluster{Stores: slices.Clone(c.Stores), Ranges: c.Ranges}
	if err := f.apply(changed); err != nil {
		return err
	}
	if f.save != "" {
		if err := saveCluster(f.save, c); err != nil {
			return err
		}
	}
	r, err := simulate.Run(ctx, changed, f.rate<<20)
	if err != nil {
		return err
	}
	if env.JSON() {
		return output.JSON(env.Out, toSimulationJSON(r))
	}
	return printSimulation(env, r)
}

func printSimulation(env *cli.Env, r simulate.Result) error {
	text := fmt.Sprintf("%s would be copied (%s) and %s moved, in about %s\n",
		output.Quantity(uint64(r.Copies), "replica"), output.Bytes(r.Bytes), output.Quantity(uint64(r.Transfers), "lease"), output.Duration(max(r.Time.Round(time.Second), time.Second)))
	if r.Time == 0 {
		text = "nothing would move\n"
	}
	if len(r.Unmet) > 0 {
		text = fmt.Sprintf("%s would not be as wanted, and %s", output.Quantity(uint64(len(r.Unmet)), "range"), text)
	}
	for _, e := range r.Unmet[:min(len(r.Unmet), unmetShown)] {
		text += fmt.Sprintf("range %d wants %s, but %s", e.Range, e.Wanted, e.Fault)
		if e.Waits != "" {
			text += ": " + e.Waits
		}
		text += "\n"
	}
	if more := len(r.Unmet) - unmetShown; more > 0 {
		text += fmt.Sprintf("and %s\n", output.Quantity(uint64(more), "more range"))
	}
	if _, err := fmt.Fprintln(env.Out, text); err != nil {
		return err
	}
	t := output.NewTable(">store", "zone", "state", ">replicas", ">then", ">size", ">then", ">leases", ">then", ">work/s", ">then")
	for _, x := range r.Stores {
		zone := strings.Trim(x.Region+"/"+x.Zone, "/")
		t.Row(fmt.Sprint(uint64(x.ID)), cmp.Or(zone, "-"), simulatedState(x.Store), output.Count(x.Before.Replicas), output.Count(x.After.Replicas),
			output.Bytes(x.Before.Bytes), output.Bytes(x.After.Bytes), output.Count(x.Before.Leases), output.Count(x.After.Leases),
			fmt.Sprint(x.Before.Work.Milliseconds(), " ms"), fmt.Sprint(x.After.Work.Milliseconds(), " ms"))
	}
	return t.Write(env.Out, "")
}

func simulatedState(s simulate.Store) string {
	if s.Dead {
		return "dead"
	}
	return stateOf(client.NodeInfo{State: "up", Leaving: s.Leaving, Draining: s.Draining})
}

// simulationJSON is the result of a simulation in --output json.
type simulationJSON struct {
	Seconds   float64              `json:"seconds"`
	Copies    int                  `json:"copies"`
	Bytes     uint64               `json:"bytes"`
	Transfers int                  `json:"transfers"`
	Stores    []simulatedStoreJSON `json:"stores"`
	Unmet     []unmetJSON          `json:"unmet"`
}

type simulatedStoreJSON struct {
	simulate.Store
	Before shareJSON `json:"before"`
	After  shareJSON `json:"after"`
}

type shareJSON struct {
	Replicas int           `json:"replicas"`
	Leases   int           `json:"leases"`
	Bytes    uint64        `json:"bytes"`
	Work     time.Duration `json:"work_nanoseconds"`
}

type unmetJSON struct {
	Range  ids.RangeID `json:"range"`
	Wanted string      `json:"wanted"`
	Fault  string      `json:"fault"`
	Waits  string      `json:"waits"`
}

func toSimulationJSON(r simulate.Result) simulationJSON {
	out := simulationJSON{Seconds: r.Time.Seconds(), Copies: r.Copies, Bytes: r.Bytes, Transfers: r.Transfers}
	for _, s := range r.Stores {
		out.Stores = append(out.Stores, simulatedStoreJSON{s.Store, shareJSON(s.Before), shareJSON(s.After)})
	}
	for _, e := range r.Unmet {
		out.Unmet = append(out.Unmet, unmetJSON{e.Range, e.Wanted, e.Fault, e.Waits})
	}
	return out
}
