package dump

import (
	"encoding/json"
	"maps"
	"regexp"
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

// TestPostgresEncodings: a dump is read in the encoding that it declares, which pg_dumpall does for each database.
func TestPostgresEncodings(t *testing.T) {
	database := func(name, encoding, row string) string {
		return "\\connect " + name + "\nSET client_encoding = '" + encoding + "';\nCOPY public.t (a) FROM stdin;\n" + row + "\n\\.\n"
	}
	cluster := database("west", "LATIN1", "K\xf6ln") + database("japan", "SJIS", "\x95\\n") + "-- \xff\n" + database("all", "UTF8", "Köln") +
		database("twice", "WIN1252", "Köln") + database("ascii", "EUC_TW", "a")
	for name, want := range map[string][2]string{
		"west": {"Köln", "the dump declares the encoding LATIN1"}, "japan": {"表n", "the dump declares the encoding SJIS"},
		"all": {"Köln", "without --data-only"}, "ascii": {"a", "without --data-only"},
		"twice": {"KÃ¶ln", "WIN1252, but the rows are valid UTF-8 too: if letters are wrong, add --encoding utf-8"},
	} {
		got := mustRead(t, cluster, Options{Format: Postgres, Keys: NoKeys, Table: name + ".public.t"})
		require.Equal(t, map[string]string{"1": `{"a":"` + want[0] + `"}`}, got.values)
		require.True(t, strings.HasSuffix(got.remarks, want[1]), got.remarks)
	}
	o := Options{Format: Postgres, Keys: NoKeys}
	refused(t, database("d", "SQL_ASCII", "K\xf6ln"), o, `line 4 is not UTF-8 (byte 0xF6); correct the line if the rest of the file is UTF-8, or set --encoding`)
	refused(t, database("d", "SJIS", "\x95"), o, "line 4 is not SJIS")
	refused(t, database("d", "EUC_TW", "\xc4\xa1"), o, "EUC_TW, which is not supported: run pg_dump with --encoding UTF8")
	o.Decoded = true
	require.Equal(t, map[string]string{"1": `{"a":"Köln"}`}, mustRead(t, database("d", "LATIN1", "Köln"), o).values)
}

// TestPostgresLoadViaRoot: each COPY names the root of the partitions, whose rows were reported as missing.
func TestPostgresLoadViaRoot(t *testing.T) {
	dump, o := fixture(t, "pg-hashed-latin1.sql"), Options{Format: Postgres}
	const encoding = "; the dump declares the encoding LATIN1"
	all := map[string]string{"a": `{"mood":"a","größe":"Köln"}`, "b": `{"mood":"b"}`, "c": `{"mood":"c","größe":""}`}
	for _, dump := range []string{dump, strings.ReplaceAll(dump, "-- Data for", "--")} {
		got := mustRead(t, dump, o)
		require.Equal(t, all, got.values)
		require.Equal(t, "table public.moods (3 rows in 2 partitions); the key is mood"+encoding, got.remarks)
	}

	parts := map[string]string{}
	for _, o.Table = range []string{"möods 0", "moods_1"} {
		got := mustRead(t, dump, o)
		require.Less(t, len(got.values), len(all))
		maps.Copy(parts, got.values)
	}
	require.Equal(t, all, parts)

	o.Table = ""
	without := regexp.MustCompile(`(?s)-- Data for Name: moods_1;.*?\n\\\.\n`).ReplaceAllString(dump, "")
	require.Contains(t, mustRead(t, without, o).remarks, "the dump does not have the rows of these partitions: public.moods_1 (0 rows)")

	o.Keys = NoKeys
	dataOnly := "SET client_encoding = 'LATIN1';\n" + dump[strings.Index(dump, "-- Data for"):]
	require.Len(t, mustRead(t, dataOnly, o).values, len(all))
}
