package dump

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/keys"
)

// fixture returns a dump that a real program has written. testdata/make.sh says how.
func fixture(t testing.TB, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name))
	require.NoError(t, err)
	return string(b)
}

// text is a Source that returns its last bytes together with io.EOF, as decompressors may.
type text string

func (s text) Preview() (io.ReadCloser, error) { return s.Text() }
func (s text) Text() (io.ReadCloser, error) {
	return io.NopCloser(iotest.DataErrReader(strings.NewReader(string(s)))), nil
}

// result is a whole dump.
type result struct {
	values  map[string]string // of the records that can be stored, by key, or by number if they have none
	unfit   []string
	lost    []string
	remarks string
}

func read(dump string, o Options) (result, error) {
	out := result{values: map[string]string{}}
	p, err := Examine(text(dump), o)
	if err != nil {
		return out, err
	}
	out.remarks = strings.Join(p.Remarks, "; ")
	r, err := p.Open(text(dump))
	if err != nil {
		return out, err
	}
	defer r.Close()
	for {
		rec, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return out, nil
		case err != nil:
			return out, err
		case rec.Unfit != nil:
			out.unfit = append(out.unfit, fmt.Sprintf("%d %s: %v", rec.Number, rec.Key, rec.Unfit))
		case rec.Key == nil:
			out.values[fmt.Sprint(rec.Number)] = string(rec.Value)
		default:
			out.values[string(rec.Key)] = string(rec.Value)
		}
		for _, p := range rec.Lost {
			out.lost = append(out.lost, fmt.Sprintf("%s %s", rec.Key, p))
		}
	}
}

func mustRead(t *testing.T, dump string, o Options) result {
	t.Helper()
	got, err := read(dump, o)
	require.NoError(t, err)
	return got
}

func refused(t *testing.T, dump string, o Options, want string) {
	t.Helper()
	_, err := read(dump, o)
	require.ErrorContains(t, err, want)
}

func TestEtcd(t *testing.T) {
	o := Options{Format: Etcd}
	want := map[string]string{"/app/mode": "fast", "/app/empty": "", "/app/leader": "n1", "bin\xff\x01": "\x00\xff\n"}
	var indented bytes.Buffer
	require.NoError(t, json.Indent(&indented, []byte(fixture(t, "etcd.json")), "", " "))
	for _, dump := range []string{fixture(t, "etcd.json"), indented.String(), fixture(t, "etcd-empty.json") + fixture(t, "etcd.json")} {
		got := mustRead(t, dump, Options{Format: Etcd, Partial: true})
		require.Equal(t, want, got.values)
		require.Equal(t, []string{"/app/leader lease"}, got.lost)
		require.NotContains(t, mustRead(t, dump, o).values, "/app/leader", "it would never expire")
	}
	require.Empty(t, mustRead(t, fixture(t, "etcd-empty.json"), o).values)
	require.Len(t, mustRead(t, fixture(t, "etcd-limit.json"), Options{Format: Etcd, Rows: 2, Partial: true}).values, 2)

	for dump, want := range map[string]string{
		fixture(t, "etcd-limit.json"):     "incomplete: it has 3 of 4 keys",
		fixture(t, "etcd-keys-only.json"): "incomplete: all values are empty",
		`{"header":{},"count":"4"}`:       "incomplete: it has 0 of 4 keys",
		fixture(t, "consul.json"):         errNotEtcd.Error(),
		"/app/mode\nfast\n":               errNotEtcd.Error(),
		`{"id":1}`:                        errNotEtcd.Error(),
	} {
		_, err := Examine(text(dump), o)
		require.ErrorContains(t, err, want)
	}
	got := mustRead(t, fixture(t, "etcd-limit.json"), Options{Format: Etcd, Partial: true})
	require.Len(t, got.values, 3)
	require.Contains(t, got.remarks, "incomplete")
}

func TestConsul(t *testing.T) {
	for _, name := range []string{"consul.json", "consul-api.json"} {
		got := mustRead(t, fixture(t, name), Options{Format: Consul})
		require.Equal(t, map[string]string{"app/mode": "fast", "app/": "", "app/é <bin>": "\x00\xff\n"}, got.values)
		require.Equal(t, []string{"app/é <bin> flags"}, got.lost)
	}
	got := mustRead(t, `[] [{"Key":"a","Flags":0,"Value":null,"Session":"s","Namespace":"team"}]`, Options{Format: Consul})
	require.Equal(t, []string{"a session", "a namespace"}, got.lost)
	refused(t, fixture(t, "etcd.json"), Options{Format: Consul}, errNotConsul.Error())
	refused(t, `[{"key":"a","flags":0,"value":"not base64"}]`, Options{Format: Consul}, `the value of "a"`)
}

// TestMetadata: what an import of the values leaves out is available under the same keys, with all 64 bits of each number.
func TestMetadata(t *testing.T) {
	const leased = `{"create_revision":5,"lease":7587899888396276232,"mod_revision":5,"version":1}`
	for _, c := range []struct {
		file      string
		format    Format
		records   int
		key, want string
	}{
		{"etcd.json", Etcd, 4, "/app/leader", leased},
		{"etcd-keys-only.json", Etcd, 4, "/app/leader", leased},
		{"consul.json", Consul, 3, "app/é <bin>", `{"flags":18446744073709551615}`},
		{"consul-api.json", Consul, 3, "app/mode", `{"CreateIndex":13,"Flags":0,"LockIndex":0,"ModifyIndex":13}`},
	} {
		got := mustRead(t, fixture(t, c.file), Options{Format: c.format, Metadata: true})
		require.Len(t, got.values, c.records, c.file)
		require.Equal(t, c.want, got.values[c.key], c.file)
		require.Empty(t, got.lost, c.file)
	}
	refused(t, fixture(t, "etcd-limit.json"), Options{Format: Etcd, Metadata: true}, "incomplete")
}

// TestTruncated: a dump that ends early is an error wherever it ends, and with Partial gives only whole records. A sequence of
// documents is left out where it ends between two of them, because nothing marks its end.
func TestTruncated(t *testing.T) {
	for name, o := range map[string]Options{
		"etcd.json": {Format: Etcd}, "consul.json": {Format: Consul}, "mongo-array.json": {Format: MongoExport},
		"mongo.bson": {Format: MongoDump}, "pg-data-only.sql": {Format: Postgres, Keys: NoKeys},
	} {
		dump := fixture(t, name)
		o.Partial = true
		whole := mustRead(t, dump, o).values
		end := len(strings.TrimRight(dump, "\n"))
		if o.Format == Postgres {
			end = strings.Index(dump, "dump complete")
		}
		accepted, most := 0, 0
		for n := 1; n < end; n++ {
			o.Partial = false
			if _, err := read(dump[:n], o); err == nil {
				accepted++
			}
			o.Partial = true
			got, _ := read(dump[:n], o)
			most = max(most, len(got.values))
			for key, value := range got.values {
				require.Equal(t, whole[key], value, "%s, %d bytes", name, n)
			}
		}
		if o.Format == MongoDump {
			accepted -= len(whole) - 1
			most++
		}
		require.Zero(t, accepted, name)
		require.Len(t, whole, most, name)
	}
}

// TestTooLarge: a record above the limit of a value, or above what is read into memory, is named, and the next one is read.
func TestTooLarge(t *testing.T) {
	for size, why := range map[int]string{keys.MaxValueLen + 1: "the value has", maxRecord + 1: "it has more than"} {
		long := strings.Repeat("x", size)
		encoded := base64.StdEncoding.EncodeToString([]byte(long))
		for format, dump := range map[Format]string{
			Etcd:        `{"header":{},"kvs":[{"key":"YQ==","value":"` + encoded + `"},{"key":"Yg==","value":"MQ=="}],"count":2}`,
			Consul:      `[{"key":"a","flags":0,"value":"` + encoded + `"},{"key":"b","flags":0,"value":"MQ=="}]`,
			MongoExport: `{"_id":"a","v":"}\"` + long + `"}` + "\n" + `{"_id":"b"}`,
			MongoDump:   document(t, "_id", "a", "v", long) + document(t, "_id", "b"),
			Postgres:    "CREATE TABLE t (k text PRIMARY KEY, v text);\nCOPY t (k, v) FROM stdin;\na\t" + long + "\nb\t1\n\\.\n",
		} {
			got := mustRead(t, dump, Options{Format: format})
			require.Len(t, got.unfit, 1, format)
			require.Contains(t, got.unfit[0], "1 a: "+why, format)
			require.Len(t, got.values, 1, format)
			require.Contains(t, got.values, "b", format)
		}
	}
}

func TestDetect(t *testing.T) {
	for name, want := range map[string]Format{
		"etcd.json": Etcd, "etcd-empty.json": Etcd, "consul.json": Consul, "consul-api.json": Consul, "pg.sql": Postgres,
		"mongo-relaxed.json": MongoExport, "mongo-canonical.json": MongoExport, "mongo-array.json": MongoExport,
		"pg-kinds.jsonl": "", "source.sql": "", "pg-copy.tsv": "",
	} {
		got, advice := Detect([]byte(fixture(t, name)))
		require.Equal(t, want, got, name)
		if want != "" {
			require.Contains(t, advice, "--format "+string(want))
			require.Equal(t, want, Named(string(want)))
		}
	}
}

// FuzzRead: no input makes a reader panic or return an object that is not JSON.
func FuzzRead(f *testing.F) {
	for _, name := range []string{"etcd.json", "consul.json", "mongo-canonical.json", "mongo.bson", "pg.sql", "pg-data-only.sql"} {
		f.Add([]byte(fixture(f, name)))
	}
	f.Fuzz(func(t *testing.T, dump []byte) {
		for _, format := range []Format{Etcd, Consul, MongoExport, MongoDump, Postgres} {
			got, _ := read(string(dump), Options{Format: format, Table: "kinds", Partial: true})
			for _, value := range got.values {
				require.True(t, format.IsKeyValue() || json.Valid([]byte(value)), value)
			}
		}
	})
}
