//go:build integration

package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnImportFollowsTheDeclaredFields(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(in, line string) answer { return locusWith(t, in, env, strings.Fields(line)...) }
		require.Zero(t, run(`{"key":["id"],"fields":["id:integer","zip:string","note:string","price:float64?",
			"paid:bool","at:time","tags:string[]?","meta:json?"]}`, "table create t --file -").code)

		imported := run(`ID,Zip,note,price,paid,at,tags,meta
1,10115,,2,1,2030-01-02 03:04:05,"[""a""]","{""n"": 1}"
2,21.50,true,,0,2030-01-02T04:00:00+02:00,,plain
3,1,x,cheap,0,2030-01-02,,
4,1,x,,0,2030-01-02T05:00:00Z,,123
`, "table import t -")
		require.NotZero(t, imported.code)
		require.Contains(t, imported.err, `t: the record (3): the field "price" must be a number`)
		run("", "table scan t").is(t,
			`{"id":1,"zip":"10115","note":"","price":2,"paid":true,"at":"2030-01-02T03:04:05Z","tags":["a"],"meta":{"n":1}}
{"id":2,"zip":"21.50","note":"true","paid":false,"at":"2030-01-02T04:00:00+02:00","meta":"plain"}
{"id":4,"zip":"1","note":"x","paid":false,"at":"2030-01-02T05:00:00Z","meta":123}
`)

		require.Contains(t, run("id,meta\n5,{a\n", "table import t -").err, "is not valid JSON")

		// The query compares the field as a time, although no index has it.
		run("", `query --table t --where at<'2030-01-02T03:00:00Z' --select id -o json`).is(t, "[2]\n")

		require.Contains(t, run("", `table update t 1 --set {"piad":false}`).err, `the field "piad" is not declared`)
		require.Contains(t, run("", `table update t 1 --set {"paid":null}`).err, `the field "paid" is missing`)
		require.Contains(t, run("", `table update t 1 --set {"Paid":false,"id":1.0}`).out, `"paid":false`)
	})
}
