package fncmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

// statsJSON is what a version of a function has done, in --output json.
type statsJSON struct {
	Name           string            `json:"name"`
	Version        uint32            `json:"version"`
	Range          uint64            `json:"range,omitempty"`
	Calls          uint64            `json:"calls"`
	Parts          uint64            `json:"parts"`
	Errors         map[string]uint64 `json:"errors"`
	Fuel           uint64            `json:"fuel"`
	Seconds        float64           `json:"seconds"`
	RecordsRead    uint64            `json:"records_read"`
	BytesRead      uint64            `json:"bytes_read"`
	RecordsWritten uint64            `json:"records_written"`
	BytesWritten   uint64            `json:"bytes_written"`
}

func functionStats(env *cli.Env) *cobra.Command {
	var ranges bool
	c := &cobra.Command{
		Use: "stats [NAME]", Short: "Print function statistics: calls, errors, fuel, time, data read and written",
		Long: "Print function statistics of all nodes since they started, for each version: calls (runs, for range functions), parts of runs\n" +
			"(each on one range), errors by kind, fuel, time, and records and bytes that were read and written.",
		Example: "  locus fn stats\n  locus fn stats flights-delays --by-range\n  locus fn stats --output json",
		Args:    atMostOneName,
	}
	c.Flags().BoolVar(&ranges, "by-range", false, "print each range separately")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		var opts []client.StatsOption
		if ranges {
			opts = append(opts, client.ByRange())
		}
		return func(ctx context.Context, db *client.DB) error {
			report, err := db.FunctionStats(ctx, strings.Join(args, ""), opts...)
			if err != nil {
				return err
			}
			if len(args) > 0 && len(report.Functions) == 0 { // either it was never called, or it does not exist
				if _, err := db.DescribeFunction(ctx, args[0]); err != nil {
					return err
				}
			}
			return printStats(env, report, ranges)
		}, nil
	})
	return c
}

func atMostOneName(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return fmt.Errorf("%s takes at most one name, not %d: locus %s", cmd.CommandPath(), len(args), cli.UseLine(cmd))
	}
	return nil
}

func printStats(env *cli.Env, r client.FunctionReport, ranges bool) error {
	silent, warning := cli.StoreList(r.Silent, "results are missing from unresponsive nodes:%s\n")
	if env.JSON() {
		out := make([]statsJSON, 0, len(r.Functions))
		for _, f := range r.Functions {
			failed := f.Errors
			if failed == nil {
				failed = map[string]uint64{}
			}
			out = append(out, statsJSON{
				f.Name, f.Version, uint64(f.Range), f.Calls, f.Parts, failed, f.Fuel, f.Time.Seconds(),
				f.RecordsRead, f.BytesRead, f.RecordsWritten, f.BytesWritten,
			})
		}
		return output.JSON(env.Out, struct {
			Functions []statsJSON `json:"functions"`
			Silent    []uint64    `json:"silent_stores"`
		}{out, silent})
	}
	head := []string{"name", ">version", ">range", ">calls", ">parts", "errors", ">fuel", ">time", ">records read", ">bytes read", ">records written", ">bytes written"}
	if !ranges {
		head = slices.Delete(head, 2, 3)
	}
	t := output.NewTable(head...)
	for _, f := range r.Functions {
		row := []string{f.Name, orDash(uint64(f.Version)), orDash(uint64(f.Range)), output.Count(f.Calls), output.Count(f.Parts), errorCounts(f.Errors),
			output.Count(f.Fuel), output.Duration(f.Time), output.Count(f.RecordsRead), output.Bytes(f.BytesRead),
			output.Count(f.RecordsWritten), output.Bytes(f.BytesWritten)}
		if !ranges {
			row = slices.Delete(row, 2, 3)
		}
		t.Row(row...)
	}
	if err := t.Write(env.Out, ""); err != nil {
		return err
	}
	return env.Printf("%s", warning)
}

func orDash(n uint64) string {
	if n == 0 {
		return "-"
	}
	return strconv.FormatUint(n, 10)
}

// errorCounts lists errors by kind.
func errorCounts(by map[string]uint64) string {
	out := lists.Map(slices.Sorted(maps.Keys(by)), func(kind string) string { return fmt.Sprintf("%d %s", by[kind], kind) })
	return cmp.Or(strings.Join(out, ", "), "-")
}
