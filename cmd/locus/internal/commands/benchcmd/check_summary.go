package benchcmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// printCheck prints the summary as text. ok says that the check has passed.
func printCheck(w io.Writer, s check.Summary, ok bool) {
	o := s.Operations
	var faults []string
	for _, f := range append(check.Faults(), check.Down) {
		if n, ok := s.Faults[f]; ok {
			faults = append(faults, fmt.Sprintf("%d %s", n, f))
		}
	}

	run := fmt.Sprint("seed ", s.Seed)
	if s.Scratch != "" {
		run = "in " + s.Scratch + "*"
	}
	fmt.Fprintf(w, "%d nodes, %d clients, %s, %s\n", s.Nodes, s.Clients, s.Took.Round(100*time.Millisecond), run)
	if s.ClockOffsetMS > 0 {
		fmt.Fprintf(w, "clocks         up to %d ms ahead or behind\n", s.ClockOffsetMS)
	}
	if s.RTTMS > 0 {
		fmt.Fprintf(w, "links          delayed by %.3g ms per round trip; measured: %.3g ms\n",
			s.RTTMS, s.MeasuredRTTMS)
	}

	fmt.Fprintf(w,
		"acknowledged   %s unique keys, %s counter calls (%s optimistic), %s writes of registers, %s reads\n",
		output.Count(int64(o.Keys)), output.Count(int64(o.Calls)), output.Count(int64(o.Optimistic)),
		output.Count(int64(o.Writes)), output.Count(o.Reads))
	fmt.Fprintf(w, "snapshots      %s fresh ones of all ranges, and %s read again\n",
		output.Count(int64(o.Snapshots)), output.Count(int64(o.Again)))
	fmt.Fprintf(w, "otherwise      %s comparisons did not hold, %s outcomes unknown, %s refused\n",
		output.Count(int64(o.Conflicts)), output.Count(int64(o.Ambiguous)), output.Count(int64(o.Refused)))
	fmt.Fprintf(w, "faults         %s\n", cmp.Or(strings.Join(faults, ", "), "none"))
	fmt.Fprintf(w, "longest pause  %s without a write to one of the ranges\n", s.LongestPause.Round(time.Millisecond))
	printTransactions(w, s.Transactions)

	if s.Dir != "" {
		fmt.Fprintf(w, "logs and data  %s\n", s.Dir)
	}
	if len(s.Evidence) > 0 {
		fmt.Fprintf(w, "history        %s\n", strings.Join(s.Evidence, ", "))
	}

	if ok {
		replicas := "equal replicas"
		if s.Uncompared > 0 {
			replicas = fmt.Sprintf(
				"but the replicas of %d ranges could not be compared (--verbose says why)", s.Uncompared)
		}
		printEvents(w, s.Verdict.Events)
		fmt.Fprintf(w, "app            %s sales, %d deploys, %d merges\n",
			output.Count(s.App.Sales), s.App.Deploys, s.App.Merges)
		printBackups(w, s.Backups)
		fmt.Fprintf(w, "nothing wrong: %s operations on %s registers, %s timestamps in order, %s\n",
			output.Count(int64(s.Verdict.Operations)), output.Count(int64(s.Verdict.Registers)),
			output.Count(int64(s.Verdict.Timestamps)), replicas)
	}
}

// printTransactions prints what the workloads for transactions did.
func printTransactions(w io.Writer, c check.TransactionCounts) {
	if c.Skipped != "" {
		fmt.Fprintf(w, "transactions   skipped: %s\n", c.Skipped)
		return
	}
	fmt.Fprintf(w, "accounts       %s transfers, %s sums checked\n", output.Count(c.Transfers), output.Count(c.Sums))
	printLists(w, c)
	fmt.Fprintf(w, "procedures     %s calls, %s of them on keys beside their home\n",
		output.Count(c.Procedures), output.Count(c.HomeProcedures))
	fmt.Fprintf(w, "locks          %s fenced writes, %s of former holders rejected\n",
		output.Count(c.FencedWrites), output.Count(c.FencedOff))
	fmt.Fprintf(w, "queue          %s jobs enqueued, %s completed\n", output.Count(c.Jobs), output.Count(c.JobsDone))
	fmt.Fprintf(w,
		"table          %s writes, %s duplicates and %s outdated writers refused, %s indexes built, %s snapshots checked\n",
		output.Count(c.TableWrites), output.Count(c.Duplicates), output.Count(c.OldWriters),
		output.Count(c.IndexBuilds), output.Count(c.TableViews))
	fmt.Fprintf(w,
		"table writers  %s writes to partitions, %s as JSON, %s as an earlier release; %s plain puts refused\n",
		output.Count(c.PartitionWrites), output.Count(c.JSONWrites),
		output.Count(c.ReleasedWrites), output.Count(c.Bypasses))
	fmt.Fprintf(w, "transactions   %s runs repeated, %s outcomes unknown, %s refused\n",
		output.Count(c.Reruns), output.Count(c.Ambiguous), output.Count(c.Refused))
	if c.Kills > 0 {
		fmt.Fprintf(w, "after a kill   at most %s until all accounts were available (kills of one node: %d)\n",
			c.Unavailable.Round(time.Millisecond), c.Kills)
	}
}

// printEvents prints what the workloads for events did.
func printEvents(w io.Writer, v check.EventsVerdict) {
	if v.Skipped != "" {
		fmt.Fprintf(w, "events         skipped: %s\n", v.Skipped)
		return
	}
	fmt.Fprintf(w, "watchers       %d got %s changes and %s marks of %d ranges, and resumed %s times\n",
		v.Watchers, output.Count(v.Deliveries), output.Count(v.Marks), v.Ranges, output.Count(v.Resumes))
	fmt.Fprintf(w, "webhook        one of them, failed %s requests and got %s changes again\n",
		output.Count(v.Failed), output.Count(v.Repeated))
	fmt.Fprintf(w, "trigger        counted %s changes of %s acknowledged writes, in their groups and by messages\n",
		output.Count(v.Changes), output.Count(v.Writes))
	fmt.Fprintf(w, "other jobs     %s runs of a schedule, %s results of windows\n",
		output.Count(v.Runs), output.Count(v.Windows))
}

// printBackups prints what the workload for the continuous backup did, if it has restored anything.
func printBackups(w io.Writer, c check.BackupCounts) {
	if c.Restores == 0 {
		return
	}
	fmt.Fprintf(w,
		"backup         %d processes were killed and %d gave up; %d moments were refused because --keep had deleted them\n",
		c.Kills, c.Exits, c.Refused)
	fmt.Fprintf(w,
		"restores       %d moments with %s records; %s tasks and messages took effect once, %s of them after a restore\n",
		c.Restores, output.Count(c.Records), output.Count(c.Effects), output.Count(c.Pending))
}
