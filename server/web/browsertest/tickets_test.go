//go:build integration

package browsertest_test

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/web/browsertest"
)

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

// TestSeatMapInBrowser buys seats on the page of examples/tickets, and sees them change in a second browser.
func TestSeatMapInBrowser(t *testing.T) {
	first := browsertest.Start(t)
	second := browsertest.Start(t)
	url := serveTickets(t)
	ann, bob := browsertest.Visit(t, first, url, browsertest.Laptop), browsertest.Visit(t, second, url, browsertest.Phone)
	bob.AwaitText("#totals", "0 of 32 seats sold")

	ann.Click(`[value="A1"]`) // without a name, this buys nothing
	ann.Fill("#buyer", "Ann & Zoë")
	ann.Click(`[value="A4"]`)
	ann.AwaitText("#message", "Seat A4 is yours.")
	bob.AwaitText(`[value="A4"]:disabled`, "Ann & Zoë")

	const markup = `<img src=x onerror=alert(1)>`
	bob.Fill("#buyer", markup)
	bob.Await(`document.querySelector('[value="A4"]').onclick()`) // as if the update had not arrived
	bob.AwaitText("#message", "Seat A4 is not free.")
	bob.Click(`[value="C6"]`)
	for name, p := range map[string]*browsertest.Tab{"tickets": ann, "tickets-phone": bob} {
		p.AwaitText("#totals", "2 of 32 seats sold, for $65")
		require.Equal(t, []string{"Ann & Zoë", markup}, p.Texts(":disabled small"))
		require.Empty(t, p.Texts("img"))
		require.True(t, browsertest.Eval[bool](p, "document.documentElement.scrollWidth <= innerWidth"))
		p.Look(name)
		p.Clean(409)
	}
}

// serveTickets deploys the example on a new node, starts its web server, and returns the URL of the page.
func serveTickets(t *testing.T) string {
	testflag.Program(t, "npm")
	root, err := filepath.Abs("../../..")
	require.NoError(t, err)
	c, dir := locustest.New(t), t.TempDir()
	env := append(os.Environ(), "LOCUS_ADDR="+c.Addrs()[0], "LOCUS_URL=http://"+c.Nodes[0].HTTPAddr())
	setup := exec.Command("sh", "-ec", `
		cp -r "$1/client/typescript" client
		"$0" fn new --app --lang ts theatres && cd theatres
		cp -r "$1"/examples/tickets/functions/* "$1/examples/tickets/web" .
		npm install --no-audit --omit dev ../client
		"$0" deploy
		"$0" table import theatres:seats "$1/examples/tickets/seats.csv"`, clustertest.Binary(t), root)
	setup.Dir, setup.Env = dir, env
	out, err := setup.CombinedOutput()
	require.NoError(t, err, "%s", out)

	server := exec.CommandContext(t.Context(), testflag.Program(t, "node"), dir+"/theatres/web/server.mjs", "acme", "hamlet", "0")
	server.Env, server.Stderr = env, t.Output()
	printed, err := server.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // the end of the test kills it
	url, err := bufio.NewReader(printed).ReadString('\n')
	require.NoError(t, err)
	return strings.TrimSpace(url)
}
