//go:build integration

package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
)

// The commands name an app that is partly down and a backup without its code, and cancel the tasks of one function.
func TestCommandsReportWhatAnAppLacks(t *testing.T) {
	dir := t.TempDir()
	module := appguest.Module(`{"functions": [{"name": "do"}, {"name": "other"}]}`)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "shop.wasm"), module, 0o600))
	inFakeTime(t, func(t *testing.T) {
		s := secured{Cluster: locustest.New(t, locustest.Permissions())}
		s.root = s.withCertificate(t, locustest.Admin)
		succeeds(t, s.root, "deploy "+dir+"/shop.wasm")

		succeeds(t, s.root, `fn call shop:do {"ops":[{"op":"call.later","function":":do","argument":{},"delay":"1h"},`+
			`{"op":"call.later","function":":other","argument":{},"delay":"1h"}]}`)
		time.Sleep(time.Second)
		require.Contains(t, succeeds(t, s.root, "task cancel --function shop:do --dry-run").out, "cancel 1 task")
		require.Equal(t, "1 task of shop:do in shop\n", succeeds(t, s.root, "task cancel --function shop:do").out)
		locus(t, s.root, "task", "cancel", "--function", "").fails(t, "needs the name of a function")
		require.Contains(t, succeeds(t, s.root, "task list -k shop").out, "shop:other")

		reader := s.withToken(s.Token(t, "reader", client.AppGrant(client.PermissionRead, "shop")))
		succeeds(t, reader, "backup create --init -k shop "+dir+"/backup")
		for _, command := range []string{"backup list ", "backup verify "} {
			require.Contains(t, succeeds(t, reader, command+dir+"/backup").err, "lacks the code of shop")
		}

		succeeds(t, s.root, "status --check")
		require.NoError(t, appclient.SetRestoring(t.Context(), s.DB, "shop", true))
		status := locus(t, s.root, "status", "--check")
		require.Equal(t, 1, status.code)
		require.Contains(t, status.out, "the app shop is partly down")
		require.Contains(t, status.out, `run "locus deploy" again`)
		succeeds(t, s.root, "deploy "+dir+"/shop.wasm")
		succeeds(t, s.root, "status --check")
	})
}
