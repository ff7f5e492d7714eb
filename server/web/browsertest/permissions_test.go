//go:build integration

package browsertest_test

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/server/web/browsertest"
)

// exposed is an address that is not on loopback, so an HTTP port with it asks for credentials.
const exposed = "192.0.2.1:0"

// loopbackOnly is a machine that listens on loopback when a node asks for the exposed address.
type loopbackOnly struct{ machine.Machine }

func (m loopbackOnly) Listen(address string) (machine.Listener, error) {
	if address == exposed {
		address = "127.0.0.1:0"
	}
	return m.Machine.Listen(address)
}

// TestDashboardPermissionsInBrowser: a user who may read a prefix browses and queries it, and nothing else.
func TestDashboardPermissionsInBrowser(t *testing.T) {
	b := browsertest.Start(t)
	c, err := locustest.Start(machine.With(t.Context(), loopbackOnly{machine.Real}), locustest.Permissions(),
		locustest.Configure(func(_ int, o *server.Options) { o.HTTPListen = exposed }))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	node := c.Nodes[0]
	require.True(t, node.HTTPSecure())
	require.NoError(t, c.DB.CreateKeyspace(t.Context(), "payroll", client.KeyspaceOptions{}))
	for key, value := range map[string]string{"eu/1": `{"n":1}`, "eu/2": `{"n":2}`, "us/1": `{"n":40}`} {
		_, err := c.DB.Keyspace("default").Put(t.Context(), []byte(key), []byte(value))
		require.NoError(t, err)
	}
	token := c.Token(t, "europe", grantOn(client.PermissionRead, "eu/"), grantOn(client.PermissionWrite, "us/"))

	// The browser remembers a password in a URL as it does one from its dialog, but refuses to fetch a URL that has one.
	page := url.URL{Scheme: "https", User: url.UserPassword("x", token), Host: node.HTTPAddr(), Path: "/", Fragment: "/keys"}
	p := browsertest.Open(t, b, page.String(), browsertest.Laptop)
	p.AwaitText("#records", "Records 1 to 2")
	require.Equal(t, []string{"eu/1", "eu/2"}, p.Texts(`#records [data-label="key"]`))
	require.Equal(t, []string{"default"}, p.Texts("#keyspace option"))
	require.Equal(t, []string{"eu/"}, p.Texts("#granted button"))
	p.Click(`[data-open="1"]`)
	p.AwaitText("#record pre", `"n": 2`)
	p.Look("prefix")
	p.Fill("#prefix", "us/")
	p.Click("#browse")
	p.AwaitText("#records [role=alert]", "europe")
	require.Empty(t, p.Texts("#records td, #record pre"))
	p.Look("denied")

	p.Click("#tab-query")
	p.Fill("#query-aggregates", "sum(n)")
	p.Fill("#prefix", "")
	p.Click("#run")
	p.AwaitText("#result [role=alert]", "europe")
	p.Click("#granted button")
	p.Click("#run")
	p.AwaitText("#result", "2 of 2 records matched")
	require.Equal(t, []string{"3"}, p.Texts("#result td"))

	_, err = c.DB.Auth().Revoke(t.Context(), "europe", grantOn(client.PermissionRead, "eu/"))
	require.NoError(t, err)
	p.Click("#tab-keys")
	p.AwaitText("#granted", "You have no permission to read any keyspace.")
	p.Clean(http.StatusForbidden)
}

func grantOn(p client.Permission, prefix string) client.Grant {
	return client.Grant{Permission: p, Keyspace: "default", Prefix: []byte(prefix)}
}
