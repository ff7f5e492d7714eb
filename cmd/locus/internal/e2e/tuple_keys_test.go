//go:build integration

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTupleKeys(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(args ...string) answer { return locus(t, env, args...) }

		// An ordinary keyspace keeps the meaning of parentheses, and its output in a pipe.
		run("put", "(7)", "text").is(t, "")
		run("put", "--tuple", "(7)", "packed").is(t, "")
		run("get", "(7)").is(t, "text\n")
		run("scan").is(t, "\\x19\\x07\tpacked\n(7)\ttext\n")
		both := "(7)\tpacked\n\\x287)\ttext\n"
		run("scan", "--tuple").is(t, both)
		locusWith(t, "(7)\n\\x287)\n", env, "get", "-", "--tuple").is(t, both)
		locusWith(t, "(8)\tv\n", env, "put", "-").fails(t, "the key (8) looks like a tuple")
		locusWith(t, "(8)\tv\n", env, "put", "-", "--raw").is(t, "")

		require.Zero(t, run("keyspace", "create", "box", "--group-elements", "1", "--split-at", `("m")`).code)
		locusWith(t, "put -k box '(\"acme\", 1)' a\nput -k box '(\"acme2\", 1)' b\nput '(9)' c\n", env, "txn").is(t, "")
		run("get", "(9)").is(t, "c\n")
		run("scan", "-k", "box", "--prefix", `("acme")`).is(t, "(\"acme\", 1)\ta\n")
		run("query", "-k", "box", "--select", "key", "--start", `("acme", 2)`).is(t, "(\"acme2\", 1)\n")
		require.Contains(t, run("scan", "-k", "box", "-o", "json").out, `{"key":"Aacme\\x00\\x01\\x19\\x01","key_base64":`)
		require.Contains(t, run("watch", "-k", "box", "--existing", "--limit", "1", `("acme", 1)`).out, `"key_tuple":"(\"acme\", 1)"`)
		require.Contains(t, run("range", "list", "-k", "box").out, `("m")`)
		run("put", "-k", "box", `("acme", 1)`, "x", "--if-absent").fails(t, `the key ("acme", 1)`)
		run("get", "-k", "box", `(acme, 1)`).fails(t, "a string needs quotes")
		run("delete", "-k", "box", "--prefix", "()").fails(t, "is empty")
		locusWith(t, run("scan", "-k", "box", "--keys-only").out, env, "delete", "-k", "box", "-").is(t, "")
		run("scan", "-k", "box").is(t, "")

		// The definition identifies a table that is not protected.
		for _, name := range []string{"orders", "orders-indexes"} {
			require.Zero(t, run("keyspace", "create", name).code)
		}
		run("put", "-k", "orders-indexes", "--tuple", `(0, "definition")`, "{}").is(t, "")
		run("put", "-k", "orders", "(7)", "v").is(t, "")
		run("scan", "-k", "orders").is(t, "\\x19\\x07\tv\n")
	})
}
