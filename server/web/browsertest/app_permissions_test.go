//go:build integration

package browsertest_test

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/server/web/browsertest"
)

// TestAppPermissionsInBrowser: an app's page shows errors to its administrator, and rows to those who may read them.
func TestAppPermissionsInBrowser(t *testing.T) {
	ctx := t.Context()
	c, err := locustest.Start(machine.With(ctx, loopbackOnly{machine.Real}), locustest.Permissions(),
		locustest.Configure(func(_ int, o *server.Options) { o.HTTPListen = exposed }))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	const definition = `{"tables": [{"name": "seats", "key": ["id:integer"]}], "functions": [{"name": "buy"}]}`
	require.NoError(t, locustest.Deploy(ctx, c.DB, "shop", appguest.Module(definition, "buy=!7sold out")))
	_, err = client.NewFunc[int, any]("shop:buy").Call(ctx, c.DB, 1)
	require.ErrorContains(t, err, "sold out")

	// A browser remembers the first password for an address, so each user has a browser of their own.
	open := func(permission client.Permission) *browsertest.Tab {
		token := c.Token(t, "may-"+string(permission), client.AppGrant(permission, "shop"))
		page := url.URL{
			Scheme: "https", User: url.UserPassword("x", token), Host: c.Nodes[0].HTTPAddr(),
			Path: "/", Fragment: "/apps/shop",
		}
		return browsertest.Open(t, browsertest.Start(t), page.String(), browsertest.Laptop)
	}

	p := open(client.PermissionAdmin)
	p.AwaitText("#app-errors", "sold out")
	p.AwaitText(`#app-functions [data-label="failed"]`, "1")
	require.Empty(t, p.Texts("#app [role=alert]"))

	p = open(client.PermissionRead)
	p.AwaitText("#app-records", "There are no rows.")
	p.AwaitText("#app-errors [role=alert]", "may-read")
	p.Look("app-reader")
	require.NotContains(t, p.Texts("#app")[0], "sold out")

	p = open(client.PermissionExecute)
	p.AwaitText("#app-title [role=alert]", "may-execute")
	require.NotContains(t, p.Texts("#app")[0], "sold out")
}
