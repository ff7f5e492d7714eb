//go:build integration

package seams

import (
	"context"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// viewRow is a program that keeps calling a view, with and without a home. It promises that the view reads the keyspace
// that has the name.
var viewRow = &row{
	name: "view",
	functions: []udf.Function{udf.View("value-of", func(_ context.Context, r txn.Reader, key string) (string, error) {
		value, _, err := r.Get("view", []byte(key))
		return string(value), err
	}, udf.Keyspaces("view"))},
	grants: []client.Grant{{Permission: client.PermissionExecute, Keyspace: "view", Function: "value-of"}},
	run:    runView,
	expect: procedureRow.expect,
}

func runView(c *cell) error {
	valueOf := client.NewFunc[string, string]("value-of")
	var values [2]string
	call := func() (err error) {
		if values[0], err = valueOf.Call(c.ctx, c.ks.Home([]byte("a")), "a"); err == nil {
			values[1], err = valueOf.Call(c.ctx, c.db, "a")
		}
		return err
	}
	c.put("a", "before")
	require.NoError(c, call())
	var caller <-chan error
	c.event(func() { caller = c.keepDoing(call) })
	if err := <-caller; err != nil {
		return err
	}
	c.put("a", "after")
	require.NoError(c, call())
	require.Equal(c, [2]string{"after", "after"}, values)
	return nil
}
