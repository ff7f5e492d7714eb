//go:build integration

package seams

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// triggerRow promises to handle each change exactly once, and in order. Its function appends each value to a log in the
// key's group.
var triggerRow = &row{
	name:     "trigger",
	keyspace: client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}},
	functions: []udf.Function{udf.ReadWrite("log-change", func(_ context.Context, tx udf.Tx, change udf.Change) (bool, error) {
		if change.Deleted {
			return false, nil
		}
		group, _, _ := strings.Cut(string(change.Key), "/")
		log, _, err := tx.Get([]byte(group + "/log"))
		return true, errors.Join(err, tx.Put([]byte(group+"/log"), fmt.Appendf(nil, "%s%s;", log, change.Value)))
	})},
	grants: []client.Grant{{Permission: client.PermissionExecute, Keyspace: "trigger", Function: "log-change"}},
	run:    func(c *cell) error { return runTrigger(c, "log-change") },
	expect: jobExpectations(endsWith(`discarded by "locus recover"`)),
}

// procedureTriggerRow is triggerRow with a procedure, which keeps each log in the other range.
var procedureTriggerRow = &row{
	name: "procedure-trigger",
	functions: []udf.Function{udf.Procedure("log-elsewhere", func(_ context.Context, tx txn.Tx, change udf.Change) (bool, error) {
		key := map[string][]byte{"a/key": []byte("z/log"), "z/key": []byte("a/log")}[string(change.Key)]
		if change.Deleted || key == nil {
			return false, nil
		}
		log, _, err := tx.Get("procedure-trigger", key)
		return true, errors.Join(err, tx.Put("procedure-trigger", key, fmt.Appendf(nil, "%s%s;", log, change.Value)))
	}, udf.Keyspaces("procedure-trigger"))},
	grants: []client.Grant{{Permission: client.PermissionExecute, Keyspace: "procedure-trigger", Function: "log-elsewhere"}},
	run:    func(c *cell) error { return runTrigger(c, "log-elsewhere") },
	expect: triggerRow.expect,
}

func runTrigger(c *cell, function string) error {
	_, err := c.db.CreateTrigger(c.ctx, c.row.name, client.Trigger{On: c.ks.All(), Run: function})
	require.NoError(c, err)

	want := ""
	// change writes a value to two ranges, and waits until the trigger has handled it or has stopped.
	change := func(value string) error {
		c.put("a/key", value)
		c.put("z/key", value)
		want += value + ";"
		return c.whileJobRuns("the logs are "+want, func() bool { return c.get("a/log") == want && c.get("z/log") == want })
	}
	require.NoError(c, change("before"))
	c.event(func() {
		if !c.column.full {
			require.NoError(c, change("meanwhile"))
		}
	})
	if c.column.empties {
		want = ""
	} else if c.column == restore || c.column == rebuild {
		want = "before;"
	}
	return change("after")
}
