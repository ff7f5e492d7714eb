//go:build integration

package apps

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
)

// inCluster runs a test on a cluster of its own in fake time, by default of one node.
func inCluster(t *testing.T, test func(*testing.T, *locustest.Cluster), options ...locustest.Option) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, locustest.New(t, options...)) })
}

// module is appguest.Module for appclient.Deploy.
func module(definition string, scripts ...string) appclient.Module {
	return appclient.Module{Code: appguest.Module(definition, scripts...), Definition: strings.Join(strings.Fields(definition), " ")}
}

// deploy deploys an appguest.Module.
func deploy(t *testing.T, db *client.DB, app, definition string, scripts ...string) appclient.Plan {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	plan, err := appclient.Deploy(ctx, db, app, module(definition, scripts...), appclient.Options{})
	require.NoError(t, err)
	return plan
}

// call calls a function such as "shop:do" with an argument such as `{"ops": [...]}`, and returns the JSON of its result.
func call(t *testing.T, db *client.DB, function, argument string) (string, error) {
	result, err := client.NewFunc[json.RawMessage, json.RawMessage](function).Call(t.Context(), db, json.RawMessage(argument))
	return string(result), err
}
