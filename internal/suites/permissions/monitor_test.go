//go:build integration

package permissions

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// Each of these functions logs what it has seen.
var loggingFunctions = []udf.Function{
	udf.Pure("shop-pure", func(ctx context.Context, text string) (int, error) {
		udf.Logf(ctx, "%s", text)
		return 0, nil
	}),
	udf.ReadWrite("shop-keys", func(ctx context.Context, _ udf.Tx, text string) (int, error) {
		udf.Logf(ctx, "%s", text)
		return 0, nil
	}),
	udf.Range("shop-span", udf.Aggregate[string, string, int]{
		Init: func(text string) (string, error) { return text, nil },
		Add: func(ctx context.Context, text string, _ udf.Batch) (string, error) {
			udf.Logf(ctx, "%s", text)
			return text, nil
		},
		Merge:  func(a, _ string) (string, error) { return a, nil },
		Result: func(text string) (int, error) { return 0, udf.Error(1, text) },
	}),
	udf.Procedure("shop-own", logArgument, udf.ReadKeyspaces("shop-*")),
	udf.Procedure("shop-wide", logArgument, udf.ReadKeyspaces("shop-*", "staff")),
	udf.Procedure("staff-own", logArgument, udf.ReadKeyspaces("staff")),
}

func logArgument(ctx context.Context, _ txn.Tx, text string) (int, error) {
	udf.Logf(ctx, "%s", text)
	return 0, nil
}

func TestU22LogsShowOnlyWhatTheUserMayRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t, locustest.Permissions(), locustest.Functions(loggingFunctions...))
		team := c.User(t, "shop", slices.Concat(execute("*", "", "shop-*"),
			[]client.Grant{grant("admin", "shop-*", ""), grant("read", "staff", "a"), api.MonitorGrant("shop-*")})...)
		require.NoError(t, team.CreateKeyspace(ctx, "shop-eu", client.KeyspaceOptions{}))
		require.NoError(t, c.DB.CreateKeyspace(ctx, "staff", client.KeyspaceOptions{}))
		a, b := []byte("a"), []byte("b")
		for _, name := range []string{"shop-eu", "staff"} {
			_, err := c.DB.Keyspace(name).Put(ctx, a, nil)
			require.NoError(t, err)
		}
		call := func(function string, target client.Target, text string) {
			_, err := client.NewFunc[string, int](function).Call(ctx, target, text)
			require.NoError(t, err)
		}
		run := func(span client.Span, text string) {
			_, err := client.NewRangeFunc[string, int]("shop-span").Run(ctx, span, text)
			require.ErrorAs(t, err, new(*client.FunctionError))
		}
		own, staff := c.DB.Keyspace("shop-eu"), c.DB.Keyspace("staff")
		call("shop-pure", team, "mine")
		call("shop-pure", c.DB, secret)
		call("shop-keys", own.Keys(a, b), "mine")
		call("shop-keys", staff.Key(a), "mine")
		call("shop-keys", staff.Key(b), secret)
		call("shop-keys", staff.Keys(a, b), secret)
		call("shop-keys", team.Keyspace("staff").Key(b), secret)
		run(staff.Prefix(a), "mine")
		run(staff.All(), secret)
		call("shop-own", own.Home(a), "mine")
		call("shop-wide", own.Home(a), secret)
		call("staff-own", staff.Home(a), secret)

		logOf := func(db *client.DB, function string) (texts []string) {
			log, err := db.FunctionLog(ctx, function, nil)
			require.NoError(t, err)
			for _, c := range log.Calls {
				texts = append(texts, strings.Join(c.Lines, " ")+c.Error)
			}
			return texts
		}
		for function, want := range map[string]int{"shop-pure": 1, "shop-keys": 2, "shop-span": 2, "shop-own": 1, "shop-wide": 0} {
			got := logOf(team, function)
			require.Len(t, got, want, function)
			require.NotContains(t, strings.Join(got, " "), secret)
		}
		require.Equal(t, []string{secret}, logOf(c.DB, "shop-wide"))
		_, err := team.FunctionLog(ctx, "staff-own", nil)
		require.ErrorContains(t, err, "locus grant monitor staff-own --to shop")

		names := func(db *client.DB) (names []string) {
			report, err := db.FunctionStats(ctx, "")
			require.NoError(t, err)
			for _, f := range report.Functions {
				names = append(names, f.Name)
			}
			return names
		}
		require.Equal(t, []string{"shop-keys", "shop-own", "shop-pure", "shop-span", "shop-wide"}, names(team))
		_, err = team.FunctionStats(ctx, "staff-own")
		requireDenied(t, err, client.PermissionMonitor)
		monitor := c.User(t, "ops", api.MonitorGrant(""), grant("read", "*", ""))
		require.Contains(t, names(monitor), "staff-own")
		_, err = monitor.FunctionLog(ctx, "shop-keys", nil)
		require.True(t, errors.Is(err, client.ErrPermission), err)
	})
}

func TestMonitorsSeeOutlinesOfJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t, locustest.Permissions(), locustest.Functions(loggingFunctions...))
		ks := c.DB.Keyspace("default")
		span := ks.Prefix([]byte(secret))
		_, err := client.NewFunc[string, int]("shop-keys").Apply(ctx, span, secret, client.JobID("apply"))
		require.NoError(t, err)
		_, err = ks.OpenSink(ctx, "sink", span, client.SinkOptions{Target: secret})
		require.NoError(t, err)
		_, err = c.DB.CreateSchedule(ctx, "yearly", client.Schedule{Cron: "@yearly", Run: "shop-keys", Key: ks.Key([]byte(secret)), Argument: secret})
		require.NoError(t, err)
		_, err = c.DB.QueryInto(ctx, span, client.Query{Where: `key == "s3cret"`, Select: []string{"key"}}, grouped(t, c, client.KeyspaceOptions{}), secret+"{key}")
		require.NoError(t, err)

		own, err := c.DB.Auth().CreateMonitorToken(ctx, locustest.Admin, 0) // its user owns the jobs
		require.NoError(t, err)
		for _, token := range []string{own.Secret, c.Token(t, "ops", api.MonitorGrant(""))} {
			conn := dial(t, c, 0).as(token)
			for id, want := range map[string]int{"": 4, "yearly": 1} {
				list, err := locuspb.NewLocusClient(conn).ListJobs(conn.context(ctx), &locuspb.ListJobsRequest{Id: id, Progress: true})
				require.NoError(t, err)
				require.Len(t, list.Jobs, want)
				require.NotContains(t, list.String(), secret)
			}
			_, err = locuspb.NewLocusClient(conn).ChangeJob(conn.context(ctx), &locuspb.ChangeJobRequest{Id: "yearly", Wanted: locuspb.JobState_JOB_STATE_CANCELED})
			require.ErrorIs(t, api.FromStatus(err), client.ErrPermission)
		}
		jobs, err := c.User(t, "ops").Jobs(ctx)
		require.NoError(t, err)
		require.Len(t, jobs, 4)
	})
}
