package benchcmd

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// checkHistoryCommand returns "locus check history".
func checkHistoryCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "history PATH", Short: "Check a saved history again, without a cluster",
		Long: `Check what "locus check --history DIR" has saved: that the transactions on lists are strictly serializable, and that the
registers are linearizable and their timestamps in order. PATH is the directory, or one of its .edn files. The other
workloads are checked only during the run.

The exit status is 0 if the history is correct. It is 1 if the history is wrong, is incomplete or has nothing to check.`,
		Example: "  locus check history evidence\n  locus check history evidence/lists.edn --page lists.html",
		Args:    cli.ExactArgs(1),
	}

	page := c.Flags().String("page", "", "also write the HTML page to this `file`")
	c.RunE = func(_ *cobra.Command, args []string) error {
		if strings.HasSuffix(*page, ".edn") {
			return cli.Usage(fmt.Errorf("--page %s would overwrite a history; name an HTML file", *page))
		}

		sum, err := check.Recheck(args[0], *page)
		out := historyJSON{OK: err == nil, HistorySummary: sum, Violation: errors.As(err, new(*check.Violation))}
		if err != nil {
			out.Error = cli.ErrorLine(err)
		}
		if out.Violation {
			err = fmt.Errorf("violation: %w", err)
		}

		if env.JSON() {
			return errors.Join(err, output.JSON(env.Out, out))
		}
		if out.OK || out.Violation {
			printHistory(env.Out, out)
		}
		return err
	}
	return c
}

// historyJSON is the result of "locus check history" in --output json.
type historyJSON struct {
	OK bool `json:"ok"`
	check.HistorySummary
	Violation bool   `json:"violation"`
	Error     string `json:"error,omitempty"`
}

func printHistory(w io.Writer, h historyJSON) {
	fmt.Fprintf(w, "checked        %s transactions on lists, %s operations on registers, during %d faults\n",
		output.Count(int64(h.Transactions)), output.Count(int64(h.Operations)), h.Faults)
	if h.Page != "" {
		fmt.Fprintf(w, "page           %s\n", h.Page)
	}
	if h.OK && h.RunError != "" {
		fmt.Fprintf(w, "this history is correct, but its run failed: %q\n", h.RunError)
	} else if h.OK {
		fmt.Fprintln(w, "nothing wrong")
	}
}
