package e2e

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// Any parallel test that writes to a closed connection raises SIGPIPE. The signal must neither cancel a command that runs in
// fake time nor crash the process.
func TestSIGPIPEDuringACommandInFakeTime(t *testing.T) {
	delivered := make(chan os.Signal, 1)
	signal.Notify(delivered, syscall.SIGPIPE)
	defer signal.Stop(delivered)
	synctest.Test(t, func(t *testing.T) {
		require.NoError(t, cli.CancelOnSignal(t.Context(), func(ctx context.Context) error {
			require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGPIPE))
			<-delivered
			return ctx.Err()
		}))
	})
}
