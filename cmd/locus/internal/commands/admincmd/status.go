// Package admincmd implements the administrative commands: status, node, range, keyspace, placement, upgrade and recover.
package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/base/tlsfiles"
	"github.com/locuskv/locus/internal/text/duration"
)

// StatusJSON is the state of the cluster, in --output json.
type StatusJSON struct {
	Cluster              string           `json:"cluster"`
	Healthy              bool             `json:"healthy"`
	NotHealthyBecause    string           `json:"not_healthy_because,omitempty"`
	SurvivesFailures     *int             `json:"survives_failures"` // of any nodes; null: the answer is from an earlier release
	LiveNodes            uint64           `json:"live_nodes"`
	SuspectNodes         uint64           `json:"suspect_nodes"`
	DeadNodes            uint64           `json:"dead_nodes"`
	NearlyFull           []uint64         `json:"nearly_full_stores"`
	StuckFull            []uint64         `json:"stuck_full_stores"` // nearly full stores with replicas that fit nowhere else
	ClockOff             []uint64         `json:"clock_off_stores"`
	CrowdedRanges        []uint64         `json:"crowded_ranges"`
	EndingCertificates   []uint64         `json:"ending_certificates"` // stores whose certificate or authority should be replaced
	Holds                uint64           `json:"holds"`
	OldestHold           string           `json:"oldest_hold,omitempty"`
	Backups              []backupJSON     `json:"backups,omitempty"`
	Retention            float64          `json:"retention_seconds,omitempty"` // absent: the answer is from an earlier release
	Keyspaces            uint64           `json:"keyspaces"`
	Ranges               uint64           `json:"ranges"`
	WantedReplicas       uint64           `json:"wanted_replicas"`
	UnderReplicated      uint64           `json:"under_replicated"`
	Unavailable          uint64           `json:"unavailable"`
	Misplaced            uint64           `json:"misplaced"`
	DamagedRanges        []uint64         `json:"damaged_ranges"`   // with a replica that differs from the majority
	UnclearRanges        []uint64         `json:"unclear_ranges"`   // whose replicas differ without a majority
	OldTransactions      int              `json:"old_transactions"` // with locks or undelivered writes for more than 10 s
	OldTransactionRanges []uint64         `json:"old_transaction_ranges"`
	Driver               string           `json:"driver"`
	AnsweredBy           string           `json:"answered_by"`
	Version              string           `json:"version"`
	ClusterVersion       uint32           `json:"cluster_version"` // 0: the placement driver's release has none
	Warnings             []health.Warning `json:"warnings"`        // the lines of the text that are not always there

	ZoneLoss   *client.DomainLoss      `json:"zone_loss"`   // null: not known
	RegionLoss *client.DomainLoss      `json:"region_loss"` // null: not known
	Strict     []client.StrictKeyspace `json:"strict_keyspaces,omitempty"`
	Movement   client.Movement         `json:"movement"`
	Erasure    erasureJSON             `json:"erasure,omitzero"`
	localViewJSON
}

// backupJSON is the state of a continuous backup.
type backupJSON struct {
	ID         string  `json:"id"`
	Name       string  `json:"name"`
	Restorable string  `json:"restorable,omitempty"` // the newest restorable timestamp
	Age        float64 `json:"age_seconds"`          // of that or, without it, of the backup
	Lapsed     bool    `json:"lapsed"`               // its hold has ended
}

// localViewJSON marks an answer that a node gave by itself, because no placement driver answered.
type localViewJSON struct {
	LocalView bool `json:"local_view,omitempty"`
	// Age is the time since a driver last answered that node, in seconds. It is absent if none has since the node
	// started.
	Age float64 `json:"local_view_age_seconds,omitempty"`
}

func toLocalViewJSON(h *client.LocalView) localViewJSON {
	if h == nil {
		return localViewJSON{}
	}
	return localViewJSON{true, h.Age.Seconds()}
}

// localViewText describes where an answer comes from if no placement driver answers.
func localViewText(h *client.LocalView) string {
	if h.Age == 0 {
		return fmt.Sprintf("what the node of s%d finds on its own disk; no placement driver has answered it since it started", h.Store)
	}
	return fmt.Sprintf("what the node of s%d knows; a placement driver last answered it %s ago", h.Store, output.Duration(max(h.Age.Round(time.Second), time.Second)))
}

// noteLocalView prints a note if the table below it does not come from the placement driver.
func noteLocalView(env *cli.Env, h *client.LocalView) {
	if h != nil {
		fmt.Fprintf(env.Err, "no placement driver answers; this is %s\n", localViewText(h))
	}
}

// WaitTimeout is how long status --wait waits unless --timeout says otherwise: until a node that is gone for good counts
// as dead (server.DefaultDeadAfter), and a minute more, in which its replicas are replaced.
const WaitTimeout = 6 * time.Minute

// surviveFlag is the value of --survive. Its type has the name that releases which take only a number have given it.
type surviveFlag struct{ health.Failure }

func (f *surviveFlag) Type() string   { return "uint" }
func (f *surviveFlag) String() string { return cmp.Or(f.Level, fmt.Sprint(f.Nodes)) }

func (f *surviveFlag) Set(text string) (err error) {
	if text == "zone" || text == "region" {
		f.Level = text
	} else if f.Nodes, err = strconv.ParseUint(text, 0, 64); err != nil {
		return errors.New(`give a number of nodes, "zone" or "region"`)
	}
	return nil
}

// StatusCommand returns "locus status".
func StatusCommand(env *cli.Env) *cobra.Command {
	var await, check bool
	var survive surviveFlag
	c := &cobra.Command{
		Use: "status", Short: "Print the state of the cluster",
		Long: "Print the state of the cluster. With --wait, first wait until every range has its replicas on live nodes, and\n" +
			"a leaseholder, until every node has reported or is known to be dead, and until a node answers at all, for up to 6 minutes, or\n" +
			"--timeout if it is given. " +
			"A node that was just stopped is therefore not counted as live, and it is safe to stop the next one afterwards.\n\n" +
			"A single node is healthy too. To wait until nodes have joined and the data is replicated, add --survive 1.\n\n" +
			"Any live node answers. Without a placement driver, which needs a majority of the replicas of range 1, it says what\n" +
			"it knows itself, and how old that is. The exit status is 5 then. Otherwise it is 0 even if the cluster is not healthy,\n" +
			"unless you add --check.",
		Example: "  locus status\n  locus status --wait --timeout 1m\n  locus status --output json",
		Args:    cli.ExactArgs(0),
	}
	c.Flags().BoolVar(&await, "wait", false, "wait until every range has its replicas")
	c.Flags().BoolVar(&check, "check", false, "exit with status 1 if the cluster is not healthy")
	c.Flags().Var(&survive, "survive", "also wait until the cluster survives the failure of any `N` nodes, or of any \"zone\" or \"region\"; implies --wait")
	ask := env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		ask := db.Status
		if await {
			step := env.Progress().Step("waiting for replicas", 0, progress.Things)
			ask = func(ctx context.Context) (client.Status, error) {
				defer step.Done()
				return health.Await(ctx, health.Surviving(health.WithHeartbeats(db.Status, db.Nodes), survive.Failure), 0)
			}
		}
		st, err := ask(ctx)
		if err != nil {
			return err
		}
		// If these requests fail, the status says so, and does without the lines that need them.
		var ranges []client.RangeInfo
		nodes, err := db.Nodes(ctx)
		if health.NeedsRanges(st) && err == nil {
			ranges, _ = db.Ranges(ctx)
		}
		failed := health.Failed("the list of nodes", err)
		var jobs []client.JobStatus
		var keyspaces []client.KeyspaceInfo
		var ofApps []health.Warning
		if st.Unavailable == 0 && st.LocalView == nil {
			// Only the slower list, with progress, tells which jobs keep space from being freed.
			filter := client.JobFilter{Unfinished: true, Failed: true, Brief: true, Progress: len(st.NearlyFull) > 0}
			limited, cancel := env.WithHintTimeout(ctx, 3*jobcmd.JobsWait)
			defer cancel()
			if jobs, err = db.ListJobs(limited, filter); len(jobs) > 0 {
				keyspaces, _ = db.Keyspaces(limited)
			}
			var down string
			if err == nil { // otherwise the time may be used up, and the cluster is not healthy anyway
				down, ofApps = health.Apps(limited, db)
			}
			failed = health.Join(failed, health.Failed("the list of jobs", err), down)
		}
		doubted := health.Doubt(st, nodes)
		missing := health.Join(health.Missing(doubted, nodes), failed, health.RestoredJobs(jobs))
		warnings := slices.Concat(health.Warnings(st, ranges, nodes), ofApps, health.Jobs(st, jobs, keyspaces))
		err = printStatus(env, doubted, nodes, missing, append(warnings, ownCertificate(env)...))
		if err == nil && st.LocalView != nil { // scripts take success to mean that the cluster answers
			return cli.Printed(&client.UnavailableError{Reason: "no placement driver answers"})
		}
		if err == nil && check && missing != "" {
			return cli.Printed(fmt.Errorf("the cluster is not healthy: %s", missing))
		}
		return err
	}))
	c.RunE = func(cmd *cobra.Command, args []string) error {
		await = await || survive.Failure != health.Failure{}
		env.WaitForNode = await
		if await && !cmd.Flag("timeout").Changed && env.Timeout == cli.DefaultTimeout {
			env.Timeout = WaitTimeout
		}
		return ask(cmd, args)
	}
	return c
}

// ownCertificate warns if the certificate of this client should be replaced. Its files may be pipes that can't be read
// again, and then nothing is said.
func ownCertificate(env *cli.Env) []health.Warning {
	set, err := tlsfiles.Paths(env.ClientTLS()).Read()
	if err != nil || set.Certificate == nil || !tlsfiles.EndsSoon(set.Certificate.Leaf, time.Now()) {
		return nil
	}
	return []health.Warning{{About: "yours", Lines: []string{
		fmt.Sprintf("the certificate in %s expires at %s: replace it", env.TLS.Cert, set.Certificate.Leaf.NotAfter.UTC().Format(time.RFC3339)),
	}}}
}

// printStatus prints the status. nodes may be nil. missing says why the cluster is not healthy.
func printStatus(env *cli.Env, st client.Status, nodes []client.NodeInfo, missing string, warnings []health.Warning) error {
	text := ""
	for _, w := range slices.Concat(warnings, []health.Warning{{About: "moves", Lines: health.Moves(st.Movement)}}) {
		for i, line := range w.Lines {
			if i > 0 {
				w.About = ""
			}
			text += fmt.Sprintf("%-10s %s\n", w.About, line)
		}
	}
	backups := make([]backupJSON, len(st.Backups))
	for i, b := range st.Backups {
		backups[i] = backupJSON{ID: b.ID, Name: b.Name, Age: b.Age.Seconds(), Lapsed: b.Lapsed}
		if b.Restorable != 0 {
			backups[i].Restorable = b.Restorable.String()
		}
		if !health.BackupIsBehind(b) { // the others are among the warnings
			text += fmt.Sprintf("%-10s %s\n", "backup", health.Backup(b))
		}
	}
	stuck := make([]uint64, 0, len(st.Full))
	for _, f := range st.Full {
		if f.Stuck {
			stuck = append(stuck, uint64(f.Store))
		}
	}
	oldest := ""
	if st.Holds > 0 {
		oldest = st.OldestHold.String()
	}
	if env.JSON() {
		old := health.OldTransactions(nodes)
		var survives *int
		if t := st.FaultTolerance; t != nil {
			survives = &t.Nodes
		}
		return output.JSON(env.Out, StatusJSON{
			OldTransactions: len(old.IDs), OldTransactionRanges: cli.Numbers(old.Ranges), Backups: backups,
			localViewJSON: toLocalViewJSON(st.LocalView), StuckFull: stuck, Warnings: append([]health.Warning{}, warnings...),
			CrowdedRanges: cli.Numbers(st.CrowdedRanges), DamagedRanges: cli.Numbers(health.DamagedRanges(st, nodes)), UnclearRanges: cli.Numbers(health.Unclear(nodes)),
			NearlyFull: cli.Numbers(st.NearlyFull), ClockOff: cli.Numbers(st.ClockOff), EndingCertificates: cli.Numbers(health.Ending(nodes)), Holds: st.Holds, OldestHold: oldest,
			Cluster: st.ClusterID, Healthy: missing == "", NotHealthyBecause: missing, LiveNodes: st.LiveNodes, SuspectNodes: st.SuspectNodes,
			DeadNodes: st.DeadNodes, SurvivesFailures: survives, Retention: st.Retention.Seconds(),
			Keyspaces: st.Keyspaces, Ranges: st.Ranges, WantedReplicas: st.WantedReplicas,
			UnderReplicated: st.UnderReplicated, Unavailable: st.Unavailable, Misplaced: st.Misplaced, Driver: st.DriverAddress,
			ZoneLoss: st.ZoneLoss, RegionLoss: st.RegionLoss, Strict: st.Strict, Movement: st.Movement, Erasure: toErasureJSON(st.Erasure),
			AnsweredBy: st.NodeID, Version: st.Version, ClusterVersion: st.Upgrade.Version,
		})
	}
	if rules := rulesText(st.SystemRules); rules != "" {
		text += "system     " + strings.TrimLeft(rules, ", ") + "\n"
	}
	if st.Erasure.Requested != 0 {
		text = fmt.Sprintf("erasure    %s\n%s", erasureText(st.Erasure), text)
	}
	if st.Retention != 0 {
		text = fmt.Sprintf("retention  %s\n%s", duration.Format(st.Retention), text)
	}
	state := "healthy"
	if missing != "" {
		state = "not healthy: " + missing
	}
	driver, keyspaces := st.DriverAddress, fmt.Sprint(st.Keyspaces)
	if st.LocalView != nil {
		driver = "none answers: the next one needs some seconds, and a majority of the replicas of range 1. This is " + localViewText(st.LocalView)
		if st.Keyspaces == 0 { // there is always the default keyspace, so 0 means unknown
			keyspaces = "not known"
		}
	}
	survives := strings.Join(health.Survival(st, nodes), "\n           ")
	_, err := fmt.Fprintf(env.Out, `cluster    %s
state      %s
nodes      %d live, %d suspect, %d dead
survives   %s
keyspaces  %s
ranges     %d, %d replicas each wanted, %d with fewer, %d unavailable
%sdriver     %s
`, st.ClusterID, state, st.LiveNodes, st.SuspectNodes, st.DeadNodes, survives, keyspaces, st.Ranges, st.WantedReplicas, st.UnderReplicated,
		st.Unavailable, text, driver)
	return err
}
