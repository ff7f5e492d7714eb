package shell

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/kvcmd"
)

// Tab gives up on a cluster that does not answer after the shell's own timeout, which is shorter than that of
// completion scripts.
func TestShellCompletionTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newRoot := func(env *cli.Env) *cobra.Command {
			env.SharedClient = func(ctx context.Context, _ *cli.Env) (*client.DB, func() error, error) {
				<-ctx.Done()
				return nil, nil, ctx.Err()
			}
			root := &cobra.Command{Use: "locus"}
			root.AddCommand(kvcmd.GetCommand(env))
			return env.Bind(root)
		}
		env := &cli.Env{Streams: cli.Streams{Err: io.Discard, Getenv: func(string) string { return "" }}}
		p, began := newSession(env, newRoot(env).PersistentFlags(), newRoot), time.Now() // on the fake clock
		_, offers, _ := p.complete("get a", 5)
		require.Empty(t, offers)
		require.Equal(t, tabTime, time.Since(began))
		require.Less(t, tabTime, cli.CompletionTime)
	})
}
