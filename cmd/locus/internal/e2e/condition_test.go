package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChangesRefuseDoubtfulConditions(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(command, where string) answer {
			return locus(t, env, append(strings.Fields(command), "--where", where)...)
		}
		require.Zero(t, locus(t, env, "table", "create", "t", "--key", "id:integer").code)
		for i, record := range []string{
			`{"id":1,"status":"new","until":"2025-06-01","value":"x"}`,
			`{"id":2,"status":"new","until":"2 Jan 2030","value":"x","rare":1}`,
			`{"id":3,"status":"old","until":"2027-01-01T10:00:00Z","value":"x"}`,
		} {
			locus(t, env, "put", string([]byte{0xf0 + byte(i)}), record).is(t, "")
			require.Zero(t, locus(t, env, "table", "put", "t", record).code)
		}

		const asString = "until is compared with"
		for _, command := range []string{"delete", "delete --dry-run", "expire --ttl 1h", "fn apply counter 1", "table delete t"} {
			for where, want := range map[string]string{
				`staus == null`:                        "did you mean status?",
				`not (pinned ?? false)`:                "write value.pinned",
				`staus == "old"`:                       "did you mean status?",
				`id < 2026-01-01`:                      "computed as a number",
				`until < "2026"`:                       asString,
				`until < "2026-01-01"`:                 asString,
				`'2026-01-01' >= until`:                asString,
				`not ((until ?? "") > "2026-01")`:      asString,
				`id > 0 and value.until<='2026-01-01'`: asString,
				`until > "1 Jan 2026" and id == 1`:     asString,
			} {
				got := run(command, where)
				require.NotZero(t, got.code, "%s --where %s", command, where)
				require.Contains(t, got.err, want, "%s --where %s", command, where)
			}
			require.Zero(t, run(command, `temporary == "yes"`).code, "it selects nothing")
		}
		run("delete", `value != "x"`).fails(t, "value.value")

		for command, scan := range map[string]string{"delete": "scan", "table delete t": "table scan t"} {
			for i, where := range []string{
				`rare == null and value.pinned == null and until < "2026-01-01"`,
				`seconds(until) < seconds("2028-01-01")`,
			} {
				got := run(command, where)
				require.Zero(t, got.code, got.err)
				left := locus(t, env, strings.Fields(scan)...).out
				require.Equal(t, 2-i, strings.Count(left, "\n"), left)
				require.Contains(t, left, "2 Jan 2030")
			}
		}
	})
}
