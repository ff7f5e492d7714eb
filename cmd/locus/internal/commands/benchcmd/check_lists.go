package benchcmd

import (
	"fmt"
	"io"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// printLists prints how many operations on lists went through each interface: Go, an app and HTTP.
func printLists(w io.Writer, c check.TransactionCounts) {
	r := c.Routes
	fmt.Fprintf(w, "lists          %s transactions in Go, %s gets, %s snapshots, %s native procedures\n",
		output.Count(r.GoTransactions), output.Count(r.Gets),
		output.Count(r.Snapshots), output.Count(r.NativeProcedures))
	if r.NoApp != "" {
		fmt.Fprintf(w, "lists in app   skipped: %s\n", r.NoApp)
	} else {
		fmt.Fprintf(w, "lists in app   %s procedures and %s views called from Go, %s and %s by HTTP\n",
			output.Count(r.AppProcedures), output.Count(r.AppViews),
			output.Count(r.HTTPAppProcedures), output.Count(r.HTTPAppViews))
	}
	if r.NoHTTP != "" {
		fmt.Fprintf(w, "lists by HTTP  skipped: %s\n", r.NoHTTP)
	} else {
		fmt.Fprintf(w, "lists by HTTP  %s transaction callbacks, %s views; %s idempotency keys repeated\n",
			output.Count(r.HTTPCallbacks), output.Count(r.HTTPViews), output.Count(r.RepeatedKeys))
		fmt.Fprintf(w, "sockets        %s of the HTTP requests answered on WebSockets, %s interrupted by cuts\n",
			output.Count(r.SocketAnswers), output.Count(r.SocketCuts))
	}
}
