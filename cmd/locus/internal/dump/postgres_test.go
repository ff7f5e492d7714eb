package dump

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPostgresValues compares each value with what to_jsonb of PostgreSQL returns for it.
func TestPostgresValues(t *testing.T) {
	decode := func(object string) map[string]any {
		d := json.NewDecoder(strings.NewReader(object))
		d.UseNumber()
		var fields map[string]any
		require.NoError(t, d.Decode(&fields))
		maps.DeleteFunc(fields, func(_ string, v any) bool { return v == nil })
		return fields
	}
	dump := fixture(t, "pg.sql")
	for _, dump := range []string{dump, strings.ReplaceAll(dump, "\n", "\r\n")} {
		got := mustRead(t, dump, Options{Format: Postgres, Table: "kinds"})
		require.Len(t, got.values, 3)
		for row := range strings.Lines(fixture(t, "pg-kinds.jsonl")) {
			want := decode(strings.Replace(row, "1"+strings.Repeat("0", 300), "1e+300", 1)) // jsonb has no exponents
			require.Equal(t, want, decode(got.values[string(want["id"].(json.Number))]))
		}
		require.Equal(t, `{"id":-1,"note":"\\N","zip":"","price":"NaN","ratio":"-Infinity","ok":false,"doc":null,"raw":"text","bytes":"\\x","tags":[]}`,
			got.values["-1"], "NULL is absent, and the null of JSON is not")
	}
}

func TestPostgresTables(t *testing.T) {
	dump := fixture(t, "pg.sql")
	for _, c := range []struct {
		options Options
		values  map[string]string
		remarks string
	}{
		{Options{Table: "events"},
			map[string]string{"2023/1": `{"id":1,"year":2023,"ok":true}`, "2024/1": `{"ok":false,"year":2024,"id":1}`, "2024/2": `{"year":2024,"id":2}`},
			"table public.events (3 rows in 3 partitions); the key is year/id"},
		{Options{Table: "events_2023", Text: true}, map[string]string{"2023/1": `{"id":"1","year":"2023","ok":"t"}`},
			"table public.events_2023 (1 row); the key is year/id; it is only one partition of public.events (3 rows in 3 partitions)"},
		{Options{Table: "public.cities"}, map[string]string{"Ulm": `{"name":"Ulm","people":126000}`},
			"table public.cities (1 row); the key is name; tables that inherit from it are not included, and need imports of their own: public.capitals (2 rows)"},
		{Options{Table: "capitals", Keys: NoKeys, Rows: 1}, map[string]string{"1": `{"name":"Mainz","people":218000,"state":"RP"}`}, "table public.capitals (2 rows)"},
		{Options{Table: `"Shop floor".cities`}, map[string]string{"1": `{"id":1,"ok":true}`}, "table Shop floor.cities (1 row); the key is id"},
		{Options{Table: "files", Keys: JSONKeys}, map[string]string{
			`["a/b","c"]`: `{"dir":"a/b","name":"c","size":1}`, `["a","b/c"]`: `{"dir":"a","name":"b/c","size":2}`, `["","top"]`: `{"dir":"","name":"top","size":3}`},
			"table Shop floor.Files (3 rows); the key is dir/name; generated columns are not in the dump: twice"},
	} {
		c.options.Format = Postgres
		got := mustRead(t, dump, c.options)
		require.Equal(t, c.values, got.values)
		require.Equal(t, c.remarks, got.remarks)
	}
	for table, want := range map[string]string{
		"": "--table is required, because the dump has 6 tables: public.cities (1 row), Shop floor.Files (3 rows), Shop floor.cities (1 row), " +
			"public.capitals (2 rows), public.events (3 rows in 3 partitions), public.kinds (3 rows)",
		"cities":   `--table "cities" can be any of public.cities (1 row), Shop floor.cities (1 row)`,
		"towns":    `the dump has no table "towns", but public.cities`,
		"capitals": "--key is required, because public.capitals has no primary key in the dump; its columns are name, people, state",
	} {
		refused(t, dump, Options{Format: Postgres, Table: table}, want)
	}
}

func TestPostgresOtherDumps(t *testing.T) {
	o := Options{Format: Postgres, Keys: NoKeys}
	refused(t, fixture(t, "pg-inserts.sql"), o, "run pg_dump without --inserts")
	refused(t, fixture(t, "pg-copy.tsv"), o, "the output of COPY TO needs --escapes")
	refused(t, "CREATE TABLE t (a integer);\n", o, "without --schema-only")
	got := mustRead(t, fixture(t, "pg-data-only.sql"), o)
	require.Equal(t, map[string]string{"1": `{"name":"Ulm","people":"126000"}`}, got.values)
	require.Contains(t, got.remarks, "all values are strings")

	refused(t, "-- PostgreSQL database cluster dump\n"+fixture(t, "pg-data-only.sql"), o, "incomplete: the file is truncated")

	const rows = "COPY public.t (a) FROM stdin;\n"
	cluster := "\\connect one\n" + rows + "1\n\\.\n\\connect -reuse-previous=on \"dbname='no 2'\"\n" + rows + "\\101\\x42\\q\\x\n1\t2\n\\377\n\n\\.\n"
	o.Table = "t"
	refused(t, cluster, o, "one.public.t (1 row), no 2.public.t (4 rows)")
	o.Table = "no 2.public.t"
	got = mustRead(t, cluster, o)
	require.Equal(t, map[string]string{"1": `{"a":"ABqx"}`, "4": `{"a":""}`}, got.values)
	require.Equal(t, []string{"2 : it has 2 columns, but the table has 1", `3 : column "a" is not valid UTF-8, which JSON requires`}, got.unfit)
}

func TestArraysThatStayStrings(t *testing.T) {
	for _, text := range []string{"[0:1]={1,2}", "{1,2", `{"1`} {
		want, err := json.Marshal(text)
		require.NoError(t, err)
		require.Equal(t, "x"+string(want), string(columnType{numberKind, true}.appendJSON([]byte("x"), []byte(text))))
	}
}
