//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
)

// stopWhenDone replaces the command node by one that stops the worker once the queue has no jobs.
const stopWhenDone = `node() {
	env node "$@" & worker=$!
	until locus queue list -k tickets mail -o json | jq -e '.[0] | .ready + .delayed + .in_flight == 0' > /dev/null; do
		kill -0 $worker || return
		sleep 0.1
	done
	kill $worker
	wait $worker || echo "the worker has exited with $?"
}
`

// TestClientsAndQueuesGuides runs docs/guide/clients.md and docs/guide/queues.md against the README's app. The pages share
// a project, and each subtest continues with the data of the one before.
func TestClientsAndQueuesGuides(t *testing.T) {
	t.Parallel()
	clients, queues := readPage(t, "docs/guide/clients.md"), readPage(t, "docs/guide/queues.md")
	self := readPage(t, "cmd/locus/internal/e2e/clients_docs_test.go")
	for _, block := range codeBlocks(clients+queues, "go") {
		require.Contains(t, self, block)
	}

	cluster := locustest.New(t)
	db, web := cluster.DB, cluster.Nodes[0].HTTPAddr()
	env := append(newTour(t).env, "LOCUS_ADDR="+cluster.Addrs()[0], "LOCUS_URL=http://"+web)
	dir := t.TempDir()
	cloneWithClient(t, dir)
	require.NoError(t, os.Rename(newProject(t, "ts-app"), filepath.Join(dir, "tickets")))
	save(t, dir, "tickets/main.ts", strings.Replace(ticketsApp(t), "const seats", "export const seats", 1))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "program"), 0o700))

	run := func(t *testing.T, script string) string {
		c := exec.Command(testflag.Program(t, "bash"), "-ec", script)
		c.Dir, c.Env = filepath.Join(dir, "program"), append(os.Environ(), env...)
		var notes strings.Builder
		c.Stderr = &notes
		out, err := c.Output()
		require.NoError(t, err, "%s%s", out, &notes)
		return string(out)
	}
	play := func(t *testing.T, prepare, page string) {
		script, want := scriptOfPage(t, page)
		require.Equal(t, want, run(t, prepare+script))
	}
	run(t, "cd ../tickets && locus deploy --app tickets")
	play(t, "", sectionOf(t, clients, "TypeScript"))

	t.Run("Python", func(t *testing.T) {
		play(t, fmt.Sprintf("PATH=%q:$PATH\n", pythonWithClient(t)), sectionOf(t, clients, "Python"))
	})

	t.Run("Go", func(t *testing.T) {
		require.NoError(t, tabledb.Insert(t.Context(), db, seats, Seat{ID: 2002, Price: 25}))
		for _, buyer := range []string{"hal", "ivy"} {
			seat, err := buy(t.Context(), db, Order{ID: 2002, Buyer: buyer})
			require.NoError(t, err)
			require.Equal(t, Seat{ID: 2002, Price: 25, Buyer: new("hal")}, seat)
		}
	})

	t.Run("worker in Go", func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var mails []string
		err := runMailer(ctx, db, func(ctx context.Context, job *queue.Job) error {
			require.NoError(t, countMail(ctx, db, job))
			require.ErrorIs(t, countMail(ctx, db, job), queue.ErrNotOwner)
			mails = append(mails, string(job.Payload))
			if len(mails) == 2 {
				stop()
			}
			return nil
		})
		require.ErrorIs(t, err, context.Canceled)
		require.ElementsMatch(t, []string{"To eve: seat 2001 is yours.", "To hal: seat 2002 is yours."}, mails)
		require.Equal(t, "2", strings.TrimSpace(run(t, "locus get mails")))
	})

	t.Run("worker in TypeScript, and commands", func(t *testing.T) {
		testflag.Program(t, "curl")
		testflag.Program(t, "jq")
		page := strings.Replace(queues, "localhost:27400", web, 1)
		play(t, stopWhenDone+`curl() { command curl --fail "$@"; }`+"\n", page)
		run(t, "npx tsc --noEmit --strict --module nodenext --types node mailer.ts")
	})
}

// sectionOf returns the text of a page between a heading and the next one.
func sectionOf(t *testing.T, page, heading string) string {
	_, text, found := strings.Cut(page, "\n## "+heading+"\n")
	require.True(t, found, heading)
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

// The rest of this file is the code that the guides show.

type Seat struct {
	ID    int     `json:"id"`
	Price int     `json:"price"`
	Buyer *string `json:"buyer"`
}

type Order struct {
	ID    int    `json:"id"`
	Buyer string `json:"buyer"`
}

var (
	reserve = client.NewFunc[Order, Seat]("reserve")
	seats   = table.MustDefine[Seat]("tickets:seats", []string{"id"})
)

func buy(ctx context.Context, db *client.DB, order Order) (Seat, error) {
	seat, err := reserve.Call(ctx, db.App("tickets"), order)
	if refusal, ok := errors.AsType[*client.FunctionError](err); ok && refusal.Code == 1 {
		return tabledb.Get(ctx, db, seats, order.ID) // shows who has the seat
	}
	return seat, err
}

func runMailer(ctx context.Context, db *client.DB, handle func(context.Context, *queue.Job) error) error {
	mail, err := queue.Open(ctx, db, "tickets", "mail", queue.Options{})
	if err != nil {
		return err
	}
	defer mail.Close()
	return mail.Work(ctx, handle) // the handler reads job.Payload, and returns nil to acknowledge the job
}

func countMail(ctx context.Context, db *client.DB, job *queue.Job) error {
	_, err := db.Transact(ctx, func(tx *client.Tx) error {
		tx.Add(db.Keyspace("default").Key([]byte("mails")), 1)
		return job.AckTx(tx.Portable())
	})
	return err
}
