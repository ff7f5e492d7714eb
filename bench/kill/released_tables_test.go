//go:build integration

package kill

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
)

const (
	peopleProgram = "bench/kill/testdata/people"
	allIndexes    = "by-email,by-city,by-born,by-score"
)

// people is the table of testdata/people, with the programs that use it.
type people struct {
	*testing.T
	cluster           *cluster.Cluster
	db                *client.DB
	released, current string // the two builds of testdata/people
	web               string // the HTTP address of a node of this tree; empty: there is none
	ids               []string
}

// TestReleasedTables shares a table between a program of the last release without protection and all writers of this
// tree, at each stage of an upgrade.
func TestReleasedTables(t *testing.T) {
	t.Parallel()
	release, ctx := clustertest.Releases()[2], t.Context()
	p := &people{T: t, cluster: newCluster(t), released: release.Program(t, peopleProgram), current: clustertest.Program(t, peopleProgram)}
	for range 3 {
		n, err := p.cluster.Add()
		require.NoError(t, err)
		n.SetBinary(release.Binary(t))
	}
	require.NoError(t, cluster.StartAll(ctx, p.cluster.Nodes()...))
	var err error
	p.db, err = client.Open(ctx, client.Options{Addrs: p.cluster.Addrs(), Timeout: time.Minute})
	require.NoError(t, err)
	defer p.db.Close()
	p.must(p.run(p.released, "by-email", "create"))
	p.must(p.run(p.current, allIndexes, "create"))

	for i, upgraded := range [][]*cluster.Node{nil, p.cluster.Nodes()[2:], p.cluster.Nodes()[:2]} {
		t.Logf("stage %d", i)
		for _, n := range upgraded {
			p.upgrade(n)
		}
		p.share()
		p.refuseNewFeatures()
	}
	require.Eventually(t, func() bool { return p.db.FinishUpgrade(ctx) == nil }, time.Minute, 100*time.Millisecond)
	require.Eventually(t, func() bool {
		s, err := p.db.Status(ctx)
		return err == nil && s.Upgrade.Version == uint32(version.Supported) && !s.Upgrade.Preparing
	}, time.Minute, 100*time.Millisecond)
	p.share()

	p.must(p.table("protect", "people"))
	_, err = p.run(p.released, allIndexes, "put", person(1, "changed"))
	require.ErrorContains(t, err, "protected table")
	t.Logf("the released writer: %v", err)
	p.must(p.run(p.released, allIndexes, "create")) // as programs do when they start
	p.must(p.run(p.current, allIndexes, "put", p.next()))
	p.verify()
	p.must(p.table("unprotect", "people"))
	p.must(p.run(p.released, allIndexes, "put", p.next()))
	p.verify()
}

func (p *people) upgrade(n *cluster.Node) {
	require.NoError(p, n.Stop(p.Context()))
	n.SetBinary("")
	require.NoError(p, n.Start(p.Context()))
	require.Eventually(p, func() bool { return n.Ready(p.Context()) == nil }, time.Minute, 100*time.Millisecond)
	p.web = n.Args()[slices.Index(n.Args(), "--http-listen")+1]
}

// share lets all writers write, before and after each program has added an index. It then drops these indexes.
func (p *people) share() {
	p.writeAll()
	p.must(p.run(p.released, allIndexes, "add-index", "by-city"))
	p.must(p.run(p.current, allIndexes, "add-index", "by-score"))
	p.must(p.table("add-index", "people", "by-born=born:time,height:float32,home.city:string??"))
	p.writeAll()
	_, err := p.run(p.released, "by-email", "put", person(1, "changed"))
	require.ErrorContains(p, err, "definition mismatch")
	p.verify()
	p.must(p.table("drop-index", "people", "by-city"))
	p.must(p.run(p.released, allIndexes, "drop-index", "by-born"))
	p.must(p.run(p.released, allIndexes, "drop-index", "by-score"))
}

// writeAll lets each writer add a record, change that of the writer before it, and try to take a unique value.
func (p *people) writeAll() {
	writers := []func(record string) (string, error){
		func(r string) (string, error) { return p.run(p.current, "by-email", "put", r) },
		func(r string) (string, error) { return p.run(p.released, allIndexes, "put", r) },
		func(r string) (string, error) { return p.table("put", "people", r) },
	}
	if p.web != "" {
		writers = append(writers, func(r string) (string, error) { return p.http(http.MethodPut, "people/records", r, "") })
	}
	for _, put := range writers {
		p.must(put(p.next()))
		last := len(p.ids)
		p.must(put(person(max(1, last-1), fmt.Sprintf("%03d changed", max(1, last-1)))))
		_, err := put(person(0, "001 changed"))
		require.ErrorContains(p, err, "duplicate")
	}
}

// next returns a new record. The order of the e-mail addresses is that of the IDs.
func (p *people) next() string {
	p.ids = append(p.ids, fmt.Sprint(len(p.ids)+1))
	return person(len(p.ids), fmt.Sprintf("%03d <é>", len(p.ids)))
}

// person returns a record whose other fields depend on its address. Some lack fields, or have null in them.
func person(id int, email string) string {
	n := id + len(email)
	return fmt.Sprintf(`{"id":%d,"email":%q%s}`, id, email, []string{
		fmt.Sprintf(`,"home":{"city":"Oslo %d"},"born":"1990-01-02T03:04:05.%d+02:00","height":1.%d,"score":-0.%d,"active":true,"photo":"AAE="`, n, n, n, n),
		`,"home":null,"photo":null,"score":-0.0`,
		`,"home":{},"height":2,"score":1e3,"photo":""`,
	}[n%3])
}

// verify lets each program check the table, and reads it in pages with each one's cursor in the next.
func (p *people) verify() {
	require.Empty(p, p.must(p.run(p.released, allIndexes, "check")))
	require.Empty(p, p.must(p.run(p.current, "by-email", "check")))
	p.must(p.table("check", "people"))
	list := func(program string) func(string) []string {
		return func(cursor string) []string {
			return strings.Split(p.must(p.run(program, allIndexes, "list", "by-email", "0", cursor)), " ")
		}
	}
	readers := []func(cursor string) []string{list(p.released), list(p.current), list(p.released)}
	if p.web != "" {
		readers = append(readers, func(cursor string) []string {
			var page struct {
				Records []struct{ ID json.Number }
				Next    string
			}
			text := p.must(p.http(http.MethodGet, "people/records?index=by-email&from=0&limit=3&cursor="+cursor, "", ""))
			require.NoError(p, json.Unmarshal([]byte(text), &page))
			all := []string{page.Next}
			for _, r := range page.Records {
				all = append(all, r.ID.String())
			}
			return all
		})
	}
	var ids []string
	for i, cursor := 0, ""; i == 0 || cursor != ""; i++ {
		page := readers[i%len(readers)](cursor)
		cursor, ids = page[0], append(ids, page[1:]...)
	}
	require.Equal(p, p.ids, ids)
}

// refuseNewFeatures checks that what needs cluster version 14 says so, and changes nothing.
func (p *people) refuseNewFeatures() {
	ctx := p.Context()
	keyspaces := func() (all []string) {
		found, err := p.db.Keyspaces(ctx)
		require.NoError(p, err)
		for _, k := range found {
			all = append(all, fmt.Sprint(k.Name, k.ID, k.Protected))
		}
		return all
	}
	before, definition := keyspaces(), p.must(p.table("show", "people"))
	type row struct {
		ID int `json:"id"`
	}
	errorOf := func(_ any, err error) error { return err }
	keyed := client.WithIdempotencyKey(ctx, "once")
	refusals := map[string]error{
		"a partitioned table":           errorOf(p.table("create", "box:seats", "--key", "tenant:string,seat:string")),
		"a partitioned table in Go":     tabledb.Create(ctx, p.db, table.MustDefine[row]("box:rows", []string{"id"})),
		"a protected table":             errorOf(p.table("create", "others", "--key", "id:integer")),
		"protection":                    errorOf(p.table("protect", "people")),
		"an idempotency key":            errorOf(p.db.Keyspace("people").Put(keyed, tuple.MustPack(-1), []byte("{}"))),
		"an idempotency key in a table": tabledb.Insert(keyed, p.db, table.MustDefine[row]("people", []string{"id"}), row{-1}),
	}
	if p.web != "" {
		refusals["a partitioned table by HTTP"] = errorOf(p.http(http.MethodPut, "box:seats", `{"key":["tenant:string"]}`, ""))
		refusals["protection by HTTP"] = errorOf(p.http(http.MethodPatch, "people", `{"protected":true}`, ""))
		refusals["an idempotency key by HTTP"] = errorOf(p.http(http.MethodPost, "people/records", person(-1, "keyed"), "once"))
	}
	for what, err := range refusals {
		p.Logf("%s: %v", what, err)
		assert.Regexp(p, "version 14|earlier release|the release of the node", fmt.Sprint(err), what)
		assert.NotErrorAs(p, err, new(*client.AmbiguousError), what)
	}
	require.Equal(p, before, keyspaces())
	require.Equal(p, definition, p.must(p.table("show", "people")))
	require.ErrorIs(p, errorOf(p.db.Keyspace("people").Get(ctx, tuple.MustPack(-1))), client.ErrNotFound)
}

func (p *people) must(out string, err error) string {
	p.Helper()
	require.NoError(p, err)
	return out
}

// run runs a build of testdata/people that declares some indexes.
func (p *people) run(program, indexes string, args ...string) (string, error) {
	out, err := exec.CommandContext(p.Context(), program, append([]string{p.cluster.Addrs()[0], indexes}, args...)...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = errors.New(string(exit.Stderr))
	}
	return string(out), err
}

func (p *people) table(args ...string) (string, error) {
	out, err := p.cluster.Command(p.Context(), append([]string{"table", "--timeout", "1m"}, args...)...)
	return string(out), err
}

func (p *people) http(method, path, body, idempotencyKey string) (string, error) {
	r, err := http.NewRequestWithContext(p.Context(), method, "http://"+p.web+"/v1/tables/"+path, strings.NewReader(body))
	require.NoError(p, err)
	if idempotencyKey != "" {
		r.Header.Set("Idempotency-Key", idempotencyKey)
	}
	resp, err := http.DefaultClient.Do(r)
	require.NoError(p, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 {
		require.NotEqual(p, http.StatusGatewayTimeout, resp.StatusCode, "%s", text)
		err = cmp.Or(err, fmt.Errorf("%s: %s", resp.Status, text))
	}
	return string(text), err
}
