//go:build integration

package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTableIndexesWithMissingValues(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(line string) answer { return locus(t, env, strings.Fields("table "+line)...) }
		run("create t --key id:integer --index by-tag=tags[0]:string").fails(t, "element of an array")
		const create = "create t --key id:integer --index by-end=ends:time --index by-seat=seat:integer,unique,sparse"
		require.Contains(t, run(create).err, "declare it as seat:integer?")
		require.Empty(t, run(create).err, "nothing was added")

		run(`insert t {"id":1,"ends":"2020-01-01T00:00:00Z"} {"id":2,"ends":null,"zip":"N1","Email":"ann"} {"id":3}`).is(t, "")
		run("scan t --index by-end --before 2026-01-01").is(t, `{"id":1,"ends":"2020-01-01T00:00:00Z"}`+"\n")
		run("delete t --all --index by-end --before 2026-01-01T00:00:00Z").is(t, "deleted 1 record\n")

		run("add-index t by-zip=zip:integer").fails(t, "was not added")
		run(`insert t {"id":4,"zip":"N2"}`).is(t, "")
		run("add-index t by-tag=tags[0]:string").fails(t, "element of an array")
		require.Contains(t, run("add-index t typo=emial:string?").err, `warning: no record has the indexed field "emial"`)
		require.Contains(t, run("check t").err, `warning: no record has the indexed field "seat"`)
		require.Empty(t, run("add-index t by-email=email:string?,sparse").err)
		run(`update t 2 --set {"email":null}`).is(t, `{"ends":null,"id":2,"zip":"N1"}`+"\n")

		for _, command := range []string{"scan", "delete --all"} {
			require.Equal(t, 1, strings.Count(run(command+" t --index by-end 0001-01-01").err, `records without a value for "ends" are selected too`))
		}

		require.Zero(t, run("create u --key id:integer --unprotected").code)
		locus(t, env, "put", "-k", "u", "old", `{"id":4}`, "--ttl", "1h").is(t, "")
		run("repair u").fails(t, "would lose its expiry")
		require.Zero(t, run("create expiring --key id:integer --ttl per-record").code)
		locusWith(t, locus(t, env, "export", "-", "-k", "u").out, env, "table", "import", "expiring", "-")
		require.Contains(t, locus(t, env, "scan", "-k", "expiring", "-o", "json").out, `"expires"`)
	})
}
