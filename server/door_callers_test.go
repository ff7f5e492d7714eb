//go:build integration

package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/httprecord"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// frontends is a node with TLS, whose HTTP and Redis ports ask for credentials.
type frontends struct {
	*node
	ca     authority
	root   TLSFiles
	db     *client.DB        // of root
	tokens map[string]string // by user
}

// The users who may do something.
const (
	everyUser = "none read write both execute admin"
	readers   = "read both admin"
	writers   = "write both admin"
	updaters  = "both admin"
	executors = "execute admin"
)

func TestFrontendPermissions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f := &frontends{ca: newAuthority(t, dir, "ca"), tokens: map[string]string{}}
		f.root = f.ca.issue(t, dir, "root", clientOnly, nameless)
		o := secureOptions(t, filepath.Join(dir, "n"), f.ca.issue(t, dir, "node", alsoNamed("node.test")))
		o.exposedHTTP = true
		o.TLSNodeName = "node.test"
		o.RedisListen = "127.0.0.1:0"
		o.AuditLog = filepath.Join(dir, "audit")
		var err error
		o.Functions, err = udf.NewRegistry(
			udf.ReadWrite("peek", func(_ context.Context, tx udf.Tx, _ any) (bool, error) {
				_, found, err := tx.Get(tx.Call().Key)
				return found, err
			}),
			udf.View("live", func(context.Context, txn.Reader, any) (struct{}, error) { return struct{}{}, nil }, udf.Keyspaces("default")),
			udf.Map("sizes", func(_ context.Context, _ any, b udf.Batch, emit func(int) error) error { return emit(b.Len()) }))
		require.NoError(t, err)
		f.node = startNode(t, withoutPermissions(t, o))
		eventually(t, "it is ready", func() bool { return f.unready() == "" })
		f.db, err = client.Open(simnet.Context(t), client.Options{Addrs: []string{f.Addr()}, TLSFiles: client.TLSFiles(f.root)})
		require.NoError(t, err)
		defer f.db.Close()

		stranger := f.ca.issue(t, dir, "stranger", clientOnly, nameless)
		early, earlyHTTP := f.redis(t, &stranger), browser(t, f.ca, &stranger)
		require.Equal(t, "+OK", early.do("SET k 1"))
		require.Contains(t, early.do("AUTH x"), "without any password configured")
		require.Equal(t, http.StatusOK, f.ask(t, earlyHTTP, "GET /v1/kv/default?key=k", "Authorization: Other").StatusCode)
		_, err = f.db.Auth().Enable(t.Context(), "root")
		require.NoError(t, err)
		require.Contains(t, early.do("GET k"), "-NOAUTH")
		require.Equal(t, http.StatusUnauthorized, f.ask(t, earlyHTTP, "GET /v1/kv/default?key=k").StatusCode)

		read, write := grantOn(client.PermissionRead, ""), grantOn(client.PermissionWrite, "")
		peek, sizes := grantOn(client.PermissionExecute, ""), grantOn(client.PermissionExecute, "")
		peek.Function, sizes.Function = "peek", "sizes"
		live := peek
		live.Function = "live"
		for name, grants := range map[string][]client.Grant{
			"none": nil, "read": {read}, "write": {write}, "both": {read, write}, "execute": {peek, sizes, live},
			"admin": {{Permission: client.PermissionAdmin, Keyspace: client.AllKeyspaces}}, "prefix": {grantOn(client.PermissionRead, "p/")},
		} {
			f.user(t, name, grants...)
		}
		simnet.Step(t, "audit", f.testAudit) // first, because the log omits refusals beyond a rate
		simnet.Step(t, "routes", f.testRoutes)
		simnet.Step(t, "monitoring", f.testMonitoring)
		simnet.Step(t, "commands", f.testCommands)
		simnet.Step(t, "HTTP credentials", f.testHTTPCredentials)
		simnet.Step(t, "Redis credentials", f.testRedisCredentials)
		simnet.Step(t, "remembered state", f.testRememberedState)
		simnet.Step(t, "rate limit", f.testRateLimit)
		simnet.Step(t, "revocation", f.testRevocation)
	})
}

func (f *frontends) testRoutes(t *testing.T) {
	c := browser(t, f.ca, nil)
	module := func(name string) string {
		code, err := os.ReadFile("../examples/guests/c/" + name + ".wasm")
		require.NoError(t, err)
		return string(code)
	}
	receipt, id := `"receipt":"`+strings.Repeat("0", 48)+`"`, `"id":"`+strings.Repeat("0", 32)+`"`
	absent := regexp.MustCompile(`"code":"(not_owner|dead_letter_not_found|locked|lock_not_held|upgrade_required)"`) // which shows the permission too
	var listed []string
	for _, r := range []struct{ route, request, allowed string }{
		{"GET /v1/kv/{keyspace}", "GET /v1/kv/default?key=k", readers},
		{"GET /v1/kv/{keyspace}", "GET /v1/kv/default", readers},
		{"HEAD /v1/kv/{keyspace}", "HEAD /v1/kv/default?key=k", readers},
		{"PUT /v1/kv/{keyspace}", "PUT /v1/kv/default?key=h&ttl=1h", writers},
		{"DELETE /v1/kv/{keyspace}", "DELETE /v1/kv/default?key=h", writers},
		{"POST /v1/request-id", "POST /v1/request-id", everyUser},
		{"GET /v1/socket", "GET /v1/socket", everyUser},
		{"POST /v1/call/{function}", "POST /v1/call/peek?keyspace=default&key=k", executors},
		{"GET /v1/subscribe/{function}", "GET /v1/subscribe/live", executors},
		{"POST /v1/subscribe/{function}", "POST /v1/subscribe/live?keyspace=default&home=k", executors},
		{"POST /v1/run/{function}", "POST /v1/run/sizes?keyspace=default&stream=true", executors},
		{"POST /v1/get/{keyspace}", `POST /v1/get/default {"keys":["k","j"]}`, readers},
		{"POST /v1/view", `POST /v1/view {"keyspace":"default","reads":[{"op":"get","key":"k"}]}`, readers},
		{"POST /v1/view", `POST /v1/view {"keyspace":"default","final":true,"reads":[{"op":"get","key":"k"}]}`, readers},
		{"POST /v1/txn", `POST /v1/txn {"keyspace":"default","then":[{"op":"get","key":"k"}]}`, readers},
		{"POST /v1/txn", `POST /v1/txn {"keyspace":"default","if":[{"key":"k","exists":false}]}`, readers},
		{"POST /v1/txn", `POST /v1/txn {"keyspace":"default","then":[{"op":"put","key":"h","value":""},{"op":"delete","key":"i"}]}`, writers},
		{"POST /v1/txn", `POST /v1/txn {"keyspace":"default","if":[{"key":"k","exists":true}],"then":[{"op":"delete","key":"h"}]}`, updaters},
		{"GET /v1/watch/{keyspace}", "GET /v1/watch/default?existing=true", readers},
		{"POST /v1/query/{keyspace}", "POST /v1/query/default", readers},
		{"GET /v1/keyspaces", "GET /v1/keyspaces", everyUser},
		{"PUT /v1/keyspaces/{keyspace}", "PUT /v1/keyspaces/other", "admin"},
		{"POST /v1/query/{keyspace}", `POST /v1/query/default {"joins":[{"keyspace":"other","as":"o","on":"key == o.key"}]}`, "admin"},
		{"POST /v1/txn", `POST /v1/txn {"then":[{"op":"delete","keyspace":"default","key":"h"},{"op":"delete","keyspace":"other","key":"h"}]}`, "admin"},
		{"GET /v1/keyspaces/{keyspace}", "GET /v1/keyspaces/other", everyUser},
		{"PATCH /v1/keyspaces/{keyspace}", `PATCH /v1/keyspaces/other {"merge":"off"}`, "admin"},
		{"DELETE /v1/keyspaces/{keyspace}", "DELETE /v1/keyspaces/other", "admin"},
		{"PUT /v1/functions/{function}", "PUT /v1/functions/f " + module("square"), "admin"},
		{"PUT /v1/functions/{function}", "PUT /v1/functions/f?inactive=true " + module("fixedsum"), "admin"},
		{"POST /v1/functions/{function}/activate", "POST /v1/functions/f/activate?version=2", "admin"},
		{"POST /v1/functions/{function}/rollback", "POST /v1/functions/f/rollback", "admin"},
		{"GET /v1/functions", "GET /v1/functions", everyUser},
		{"GET /v1/functions/{function}", "GET /v1/functions/f", everyUser},
		{"DELETE /v1/functions/{function}", "DELETE /v1/functions/f", "admin"},
		{"POST /v1/functions", "POST /v1/functions " + module("square"), "admin"},
		{"PUT /v1/tables/{table}", `PUT /v1/tables/people {"key":["id:integer"]}`, "admin"},
		{"GET /v1/tables", "GET /v1/tables", everyUser},
		{"GET /v1/tables/{table}", "GET /v1/tables/people", "admin"},
		{"PATCH /v1/tables/{table}", `PATCH /v1/tables/people {"ttl":"1h"}`, "admin"},
		{"PUT /v1/tables/{table}/indexes/{index}", `PUT /v1/tables/people/indexes/by-age {"fields":["age:integer"]}`, "admin"},
		{"POST /v1/tables/{table}/records", `POST /v1/tables/people/records {"id":1}`, "admin"},
		{"PUT /v1/tables/{table}/records", `PUT /v1/tables/people/records {"id":2}`, "admin"},
		{"GET /v1/tables/{table}/records", "GET /v1/tables/people/records", "admin"},
		{"GET /v1/tables/{table}/record", "GET /v1/tables/people/record?key=1", "admin"},
		{"PATCH /v1/tables/{table}/record", `PATCH /v1/tables/people/record?key=1 {"age":3}`, "admin"},
		{"DELETE /v1/tables/{table}/record", "DELETE /v1/tables/people/record?key=1", "admin"},
		{"POST /v1/tables/{table}/delete", `POST /v1/tables/people/delete {"where":"id == 2"}`, "admin"},
		{"POST /v1/tables/{table}/check", "POST /v1/tables/people/check", "admin"},
		{"POST /v1/tables/{table}/repair", "POST /v1/tables/people/repair", "admin"},
		{"DELETE /v1/tables/{table}/indexes/{index}", "DELETE /v1/tables/people/indexes/by-age", "admin"},
		{"DELETE /v1/tables/{table}", "DELETE /v1/tables/people", "admin"},
		{"PUT /v1/queues/{keyspace}/{queue}", "PUT /v1/queues/queues/mail", "admin"},
		{"GET /v1/queues", "GET /v1/queues", everyUser},
		{"GET /v1/queues/{keyspace}/{queue}", "GET /v1/queues/queues/mail", "admin"},
		{"GET /v1/queues/{keyspace}/{queue}/dead", "GET /v1/queues/queues/mail/dead", "admin"},
		{"POST /v1/queues/{keyspace}/{queue}/claim", "POST /v1/queues/queues/mail/claim", "admin"},
		{"POST /v1/queues/{keyspace}/{queue}/enqueue", `POST /v1/queues/queues/mail/enqueue {"payload":""}`, "admin"},
		{"POST /v1/queues/{keyspace}/{queue}/ack", `POST /v1/queues/queues/mail/ack {` + receipt + "}", "admin"},
		{"POST /v1/queues/{keyspace}/{queue}/extend", `POST /v1/queues/queues/mail/extend {"visibility_timeout":"1s",` + receipt + "}", "admin"},
		{"POST /v1/queues/{keyspace}/{queue}/release", `POST /v1/queues/queues/mail/release {` + receipt + "}", "admin"},
		{"POST /v1/queues/{keyspace}/{queue}/retry", `POST /v1/queues/queues/mail/retry {` + id + "}", "admin"},
		{"POST /v1/queues/{keyspace}/{queue}/discard", `POST /v1/queues/queues/mail/discard {` + id + "}", "admin"},
		{"POST /v1/queues/{keyspace}/{queue}/purge", "POST /v1/queues/queues/mail/purge", "admin"},
		{"DELETE /v1/queues/{keyspace}/{queue}", "DELETE /v1/queues/queues/mail", "admin"},
		{"", "PUT /v1/queues/queues/mail", "admin"}, // later steps need the queue
		{"GET /v1/locks", "GET /v1/locks", everyUser},
		{"GET /v1/locks/{keyspace}/{lock}", "GET /v1/locks/default/l", readers},
		{"POST /v1/locks/{keyspace}/{lock}/renew", `POST /v1/locks/default/l/renew {"token":"1"}`, updaters},
		{"POST /v1/locks/{keyspace}/{lock}/release", `POST /v1/locks/default/l/release {"token":"1"}`, updaters},
		{"POST /v1/locks/{keyspace}/{lock}/acquire", "POST /v1/locks/default/l/acquire", updaters},
		{"GET /v1/activity", "GET /v1/activity", everyUser},
		{"DELETE /v1/activity", "DELETE /v1/activity?id=query-1", everyUser},
		{"GET /v1/openapi.json", "GET /v1/openapi.json", everyUser},
		{"", "GET /", everyUser},
		{"", "GET /cluster.json", everyUser},
		{"", "GET /history.json", everyUser},
		{"", "GET /readable.json", everyUser},
		{"", "GET /app.json", everyUser},
		{"", "GET /metrics", everyUser},
		{"", "GET /debug/pprof/", "admin"},
		{"", "GET /debug/pprof/heap", "admin"},
		{"", "GET /debug/pprof/symbol", "admin"},
	} {
		listed = append(listed, r.route)
		require.Equal(t, http.StatusUnauthorized, f.ask(t, c, r.request).StatusCode, r.request)
		for user := range strings.FieldsSeq(everyUser) {
			a := f.ask(t, c, r.request, f.bearer(user))
			if slices.Contains(strings.Fields(r.allowed), user) {
				require.True(t, a.StatusCode < 300 || absent.MatchString(a.text), "%.200s as %s: %s", r.request, user, a.text)
			} else {
				require.Equal(t, http.StatusForbidden, a.StatusCode, "%.200s as %s: %s", r.request, user, a.text)
			}
		}
	}
	require.Subset(t, listed, f.door.Routes())
}

// testMonitoring: /metrics showed every user the statistics of all functions.
func (f *frontends) testMonitoring(t *testing.T) {
	token, err := f.db.Auth().CreateMonitorToken(t.Context(), "admin", 0)
	require.NoError(t, err)
	f.tokens["scraper"] = token.Secret
	f.user(t, "team", api.MonitorGrant("pe*"))
	c := browser(t, f.ca, nil)
	for user, want := range map[string][2]bool{"admin": {true, true}, "scraper": {true, true}, "team": {true, false}, "execute": {}} {
		text := f.ask(t, c, "GET /metrics", f.bearer(user)).text
		require.Contains(t, text, `locus_limit_used{limit="bytes of users, grants and tokens"`, user)
		require.Equal(t, want, [2]bool{strings.Contains(text, `function="peek"`), strings.Contains(text, `function="sizes"`)}, user)
	}
	f.user(t, "producer", client.Grant{Permission: client.PermissionRead, Keyspace: "queues"})
	for user, want := range map[string]bool{"admin": true, "scraper": true, "producer": true, "team": false, "read": false} {
		require.Equal(t, want, strings.Contains(f.ask(t, c, "GET /metrics", f.bearer(user)).text, `queue="mail"`), user)
	}
	for _, request := range []string{"GET /", "GET /cluster.json", "GET /history.json", "GET /v1/keyspaces", "GET /v1/activity"} {
		require.Equal(t, http.StatusOK, f.ask(t, c, request, f.bearer("scraper")).StatusCode, request)
	}
	for _, request := range []string{"GET /v1/kv/default?key=k", "PUT /v1/kv/default?key=h", "PUT /v1/keyspaces/new", "GET /debug/pprof/heap",
		"DELETE /v1/activity?id=query-1"} {
		require.Equal(t, http.StatusForbidden, f.ask(t, c, request, f.bearer("scraper")).StatusCode, request)
	}
	redis := f.redis(t, nil)
	require.Equal(t, "+OK", redis.do("AUTH "+token.Secret))
	require.Contains(t, redis.do("GET k"), "-NOPERM")
}

func (f *frontends) testCommands(t *testing.T) {
	const anybody = everyUser + " stranger"
	table := map[string]string{ // the last answer of each sequence counts
		"set k 1": writers, "multi;get k;exec": readers, "multi;set k 1;exec": updaters, "fcall peek 1 k": executors, "fcall_ro peek 1 k": "admin",
		"auth " + f.tokens["none"]: anybody, "reset": anybody, "quit": anybody,
	}
	for allowed, lines := range map[string]string{
		readers: "get k,mget k j,exists k,touch k,ttl k,pttl k,expiretime k,pexpiretime k,strlen k,type k,getrange k 0 1,substr k 0 1,scan 0,watch k," +
			"watch absent,keys k*,dbsize,multi;get k;get j;exec",
		updaters: "append a 1,incr n,decr n,incrby n 1,decrby n 1,del d,del d e,unlink d,expire d 9,pexpire d 9,expireat d 9,pexpireat d 9,persist d," +
			"getdel d,getex d,getset d 1,mset d 1,msetnx d 1,set d 1 ex 9,setex d 9 1,psetex d 9 1,setnx d 1,setrange d 0 1," +
			"incrbyfloat f 1,msetnx x 1 y 1,multi;incr n;incr m;exec,rename d x,renamenx d x",
		writers:   "mset d 1 e 1,multi;set d 1;set e 1;exec",
		everyUser: "acl whoami,client id,command count,config get save,echo a,hello 2,info,ping,select 0,time,unwatch,multi;discard",
	} {
		for line := range strings.SplitSeq(lines, ",") {
			table[line] = allowed
		}
	}
	table["flushdb"], table["flushall"] = "admin", "admin"
	names, root := map[string]bool{}, f.redis(t, &f.root)
	for user := range strings.FieldsSeq(anybody) {
		for sequence, allowed := range table {
			if allowed == updaters { // over several groups, only a command that changes something needs write
				require.Equal(t, "+OK", root.do("SET d 1"))
				require.Regexp(t, "^:", root.do("DEL x y"))
			}
			c := f.redis(t, nil)
			want := "-NOAUTH"
			answer := ""
			if user != "stranger" {
				want = "-NOPERM"
				require.Equal(t, "+OK", c.do("AUTH "+f.tokens[user]))
			}
			for line := range strings.SplitSeq(sequence, ";") {
				names[strings.Fields(line)[0]], answer = true, c.do(line)
			}
			if slices.Contains(strings.Fields(allowed), user) {
				require.NotRegexp(t, "^-", answer, "%s as %s", sequence, user)
			} else {
				require.Regexp(t, "^"+want, answer, "%s as %s", sequence, user)
			}
			c.Close()
		}
	}
	require.Equal(t, "+OK", root.do("SET k 1")) // the later tests read it
	require.Equal(t, fmt.Sprint(":", len(names)), f.redis(t, &f.root).do("COMMAND COUNT"), "the table has only %v", slices.Sorted(maps.Keys(names)))
}

func (f *frontends) testHTTPCredentials(t *testing.T) {
	const get = "GET /v1/kv/default?key=k"
	c, root := browser(t, f.ca, nil), browser(t, f.ca, &f.root)
	a := f.ask(t, c, get, "Authorization: Bearer for:"+fmt.Sprintf("%x", "root"))
	require.Contains(t, a.text, `"unauthenticated"`)
	require.Contains(t, a.Header.Get("WWW-Authenticate"), "Basic")
	require.True(t, a.Close)

	basic := "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte("x:"+f.tokens["read"]))
	a = f.ask(t, c, get, basic)
	require.Equal(t, "1", a.text)
	require.False(t, a.Close)
	require.Contains(t, f.ask(t, c, get, basic, "Sec-Fetch-Site: cross-site").text, `"cross_origin"`)
	require.Equal(t, http.StatusOK, f.ask(t, c, "GET /", basic, "Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: document").StatusCode)

	require.Equal(t, "1", f.ask(t, root, get).text)
	require.Equal(t, http.StatusUnauthorized, f.ask(t, root, get, "Authorization: Bearer wrong").StatusCode)
	for _, header := range []string{"", "Bearer", "Bearer ", "Token " + f.tokens["none"], f.tokens["none"], "Basic eDo=", "Basic !"} {
		a = f.ask(t, root, get, "Authorization: "+header)
		require.Equal(t, http.StatusUnauthorized, a.StatusCode, "%q must not get the rights of the certificate", header)
		require.Contains(t, a.text, "the Authorization header has no token")
	}
	_, err := f.db.Keyspaces(metadata.AppendToOutgoingContext(t.Context(), api.AuthorizationKey, api.BearerPrefix))
	require.ErrorAs(t, err, new(*client.AuthenticationError), "nor must a gRPC call")
	var denied struct{ Code, User, Needs, Command string }
	require.NoError(t, json.Unmarshal([]byte(f.ask(t, root, get, f.bearer("none")).text), &denied))
	require.Equal(t, "permission_denied none", denied.Code+" "+denied.User)
	require.Contains(t, denied.Needs, "read")
	require.Contains(t, denied.Command, "locus ")
}

func (f *frontends) testRedisCredentials(t *testing.T) {
	c := f.redis(t, &f.root)
	require.Equal(t, "root", c.do("ACL WHOAMI"))
	for _, wrong := range []string{"AUTH wrong", `AUTH ""`, "AUTH admin " + f.tokens["read"], "HELLO 3 AUTH default wrong"} {
		require.Contains(t, c.do(wrong), "-WRONGPASS", wrong)
	}
	require.Contains(t, c.do("HELLO 3 AUTH read "+f.tokens["read"]), "proto :3")
	require.Equal(t, "read", c.do("ACL WHOAMI"))
	require.Equal(t, "+RESET", c.do("RESET"))
	require.Equal(t, "root", c.do("ACL WHOAMI"))

	// Each command of a pipeline runs as the user before it.
	c.send(strings.Repeat("AUTH "+f.tokens["none"]+"\r\nGET k\r\nAUTH "+f.tokens["read"]+"\r\nGET k\r\n", 20))
	for range 20 {
		require.Regexp(t, `^\+OK -NOPERM .* \+OK 1$`, strings.Join([]string{c.answer(), c.answer(), c.answer(), c.answer()}, " "))
	}

	c = f.redis(t, nil)
	c.send("GET k\r\nAUTH " + f.tokens["read"] + "\r\nGET k\r\n")
	require.Regexp(t, `^-NOAUTH .* \+OK 1$`, strings.Join([]string{c.answer(), c.answer(), c.answer()}, " "))

	c = f.redis(t, nil)
	c.send("*2\r\n$4\r\nAUTH\r\n$100000\r\n")
	require.Contains(t, c.answer(), "unauthenticated bulk length")
}

func (f *frontends) testRememberedState(t *testing.T) {
	c := f.redis(t, &f.root)
	c.do("SET p/1 1")
	c.do("SET p/2 1")
	c.do("AUTH " + f.tokens["prefix"])
	require.Contains(t, c.do("SCAN 0"), "-NOPERM")
	for _, beyond := range []string{"KEYS *", "KEYS p*", "DBSIZE", "MGET p/1 k", "WATCH p/3 absent"} {
		require.Contains(t, c.do(beyond), "-NOPERM", beyond)
	}
	require.Equal(t, "p/1 p/2", c.do("KEYS p/*"))
	require.Equal(t, "1 1", c.do("MGET p/1 p/2"))
	cursor, key, _ := strings.Cut(c.do("SCAN 0 MATCH p/* COUNT 1"), " ")
	require.Equal(t, "p/1", key)
	require.Contains(t, c.do("SCAN "+cursor+" MATCH p/*"), "p/2")
	c.do("AUTH " + f.tokens["read"])
	require.Contains(t, c.do("SCAN "+cursor+" MATCH p/*"), "invalid cursor")

	web := browser(t, f.ca, nil)
	id := "Idempotency-Key: " + strings.TrimSpace(f.ask(t, web, "POST /v1/request-id", f.bearer("write")).text)
	for _, user := range []string{"write", "both", "write"} {
		a := f.ask(t, web, "PUT /v1/kv/default?key=once", f.bearer(user), id)
		require.Equal(t, user == "write", a.StatusCode == http.StatusNoContent, a.text)
	}

	// Only administrators get the statistics of functions.
	f.user(t, "viewer", client.Grant{Permission: client.PermissionAdmin, Keyspace: client.AllKeyspaces})
	require.Contains(t, f.ask(t, web, "GET /cluster.json", f.bearer("viewer")).text, `"peek"`)
	a := f.ask(t, web, "GET /cluster.json", f.bearer("prefix"))
	require.Contains(t, a.text, `"default"`)
	require.NotContains(t, a.text, `"peek"`)
	_, err := f.db.Auth().Revoke(t.Context(), "viewer", client.Grant{Permission: client.PermissionAdmin, Keyspace: client.AllKeyspaces})
	require.NoError(t, err)
	require.NotContains(t, f.ask(t, web, "GET /cluster.json", f.bearer("viewer")).text, `"peek"`)
}

func (f *frontends) testRateLimit(t *testing.T) {
	f.user(t, "limited")
	_, err := f.db.Auth().SetLimits(t.Context(), "limited", client.UserLimits{RequestsPerSecond: 1})
	require.NoError(t, err)
	c, web := f.redis(t, nil), browser(t, f.ca, nil)
	c.do("AUTH " + f.tokens["limited"])
	c.send(strings.Repeat("PING\r\n", 4))
	require.Equal(t, "+PONG +PONG", c.answer()+" "+c.answer(), "the second one waits")
	require.Contains(t, c.answer(), "-ERR try again: ", "a pipeline waits for a second")
	require.Equal(t, "+PONG", c.answer())
	require.Equal(t, "+OK", c.do("MULTI"), "or the commands behind it would run one by one")
	eventually(t, "HTTP refuses", func() bool {
		a := f.ask(t, web, "GET /", f.bearer("limited"))
		return a.StatusCode == http.StatusTooManyRequests && a.Header.Get("Retry-After") == "1" && strings.Contains(a.text, `"rate_limited"`)
	})
	eventually(t, "an EventSource is told to come back", func() bool {
		a := f.ask(t, web, "GET /v1/watch/default", f.bearer("limited"), "Accept: text/event-stream")
		return a.StatusCode == http.StatusOK && strings.Contains(a.text, `"rate_limited"`)
	})
}

func (f *frontends) testRevocation(t *testing.T) {
	const records, size = 96, 256 << 10 // more than the sockets hold
	for i := range records {
		_, err := f.db.Keyspace("default").Put(t.Context(), fmt.Append(nil, "big/", i), []byte(strings.Repeat("v", size)))
		require.NoError(t, err)
	}
	id := f.user(t, "leaver", grantOn(client.PermissionRead, ""))
	c, web := f.redis(t, nil), browser(t, f.ca, nil)
	c.do("AUTH " + f.tokens["leaver"])
	require.Equal(t, "1", c.do("GET k"))
	scan := f.begin(t, web, "GET /v1/kv/default?prefix=big/", f.bearer("leaver"))
	defer scan.Body.Close()
	require.Equal(t, http.StatusOK, scan.StatusCode)
	watch := f.begin(t, web, "GET /v1/watch/default?key=k", f.bearer("leaver"))
	defer watch.Body.Close()
	require.Equal(t, http.StatusOK, watch.StatusCode)
	defer time.AfterFunc(testTimeout, func() { _ = watch.Body.Close() }).Stop()

	_, err := f.db.Auth().RevokeToken(t.Context(), id)
	require.NoError(t, err)
	require.Contains(t, c.do("GET k"), "-NOAUTH")
	_, err = io.Copy(io.Discard, scan.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	events, err := io.ReadAll(watch.Body)
	require.NoError(t, err)
	require.Regexp(t, `event: failure\nid: .+\ndata: {"code":"unauthenticated".*\n\n$`, string(events))
}

// testAudit checks that a refusal is logged once, with the user's own address.
func (f *frontends) testAudit(t *testing.T) {
	f.user(t, "audited")
	c, web := f.redis(t, nil), f.dial(t, f.HTTPAddr(), nil)
	c.do("AUTH " + f.tokens["audited"])
	require.Contains(t, c.do("GET k"), "-NOPERM")
	web.send("PUT /v1/kv/default?key=k HTTP/1.1\r\nHost: n\r\n" + f.bearer("audited") + "\r\n\r\n")
	require.Contains(t, web.answer(), "403")
	var got []string
	eventually(t, "the refusals are logged", func() bool {
		text, err := os.ReadFile(f.o.AuditLog)
		require.NoError(t, err)
		got = nil
		for line := range strings.Lines(string(text)) {
			var e struct{ User, Action, Address string }
			if json.Unmarshal([]byte(line), &e) == nil && e.User == "audited" {
				got = append(got, e.Action+" "+e.Address)
			}
		}
		return len(got) >= 2
	})
	require.Equal(t, []string{"Redis get " + c.LocalAddr().String(), "HTTP PUT /v1/kv/default " + web.LocalAddr().String()}, got)
}

func grantOn(p client.Permission, prefix string) client.Grant {
	return client.Grant{Permission: p, Keyspace: "default", Prefix: []byte(prefix)}
}

// user creates a user with a token, and returns the token's id.
func (f *frontends) user(t *testing.T, name string, grants ...client.Grant) string {
	t.Helper()
	_, err := f.db.Auth().CreateUser(t.Context(), name, grants...)
	require.NoError(t, err)
	token, err := f.db.Auth().CreateToken(t.Context(), name, 0)
	require.NoError(t, err)
	f.tokens[name] = token.Secret
	return token.ID
}

func (f *frontends) bearer(user string) string { return "Authorization: Bearer " + f.tokens[user] }

// begin sends "METHOD path" or "METHOD path body" with headers, which are written as "Name: value".
func (f *frontends) begin(t *testing.T, c *http.Client, request string, headers ...string) *http.Response {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(path, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, "https://"+f.HTTPAddr()+path, strings.NewReader(body))
	require.NoError(t, err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	checked := *c
	checked.Transport = httprecord.Transport(t, c.Transport)
	resp, err := checked.Do(r)
	require.NoError(t, err)
	return resp
}

type wholeResponse struct {
	*http.Response
	text string
}

func (f *frontends) ask(t *testing.T, c *http.Client, request string, headers ...string) wholeResponse {
	t.Helper()
	resp := f.begin(t, c, request, headers...)
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") == "text/event-stream" { // it has no end
		first, err := bufio.NewReader(resp.Body).ReadString('}')
		require.NoError(t, err)
		return wholeResponse{resp, first}
	}
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return wholeResponse{resp, string(text)}
}

type textConn struct {
	*tls.Conn
	t  *testing.T
	in *bufio.Reader
}

func (f *frontends) redis(t *testing.T, files *TLSFiles) textConn {
	return f.dial(t, f.RedisAddr(), files)
}

func (f *frontends) dial(t *testing.T, address string, files *TLSFiles) textConn {
	t.Helper()
	c, err := dialTLS(t, address, browser(t, f.ca, files).Transport.(*http.Transport).TLSClientConfig)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	require.NoError(t, c.SetDeadline(time.Now().Add(testTimeout)))
	return textConn{c, t, bufio.NewReader(c)}
}

func (c textConn) send(text string) {
	_, err := io.WriteString(c, text)
	require.NoError(c.t, err)
}

func (c textConn) do(line string) string {
	c.send(line + "\r\n")
	return c.answer()
}

// answer returns a Redis reply, with spaces between its elements, or any other line.
func (c textConn) answer() string {
	line, err := c.in.ReadString('\n')
	require.NoError(c.t, err)
	line = strings.TrimSpace(line)
	n, _ := strconv.Atoi(line[1:])
	switch {
	case line[0] == '$' && n >= 0:
		text := make([]byte, n+2)
		_, err := io.ReadFull(c.in, text)
		require.NoError(c.t, err)
		return string(text[:n])
	case line[0] == '%':
		n *= 2
	case line[0] != '*':
		return line
	}
	var elements []string
	for range n {
		elements = append(elements, c.answer())
	}
	return strings.Join(elements, " ")
}
