//go:build integration

package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	httpdoor "github.com/locuskv/locus/server/doors/http"
)

const mailQueue = " /v1/queues/queues/mail"

// stringIn returns a field of a JSON object.
func stringIn(t testing.TB, object, name string) string {
	t.Helper()
	var fields map[string]any
	require.NoError(t, json.Unmarshal([]byte(object), &fields))
	require.IsType(t, "", fields[name], object)
	return fields[name].(string)
}

// askLater sends a request that waits, and returns when it does.
func (node *testNode) askLater(t *testing.T, address, request, body string, headers ...string) <-chan answer {
	done := make(chan answer, 1)
	go func() { done <- node.ask(t, address, request, body, headers...) }()
	time.Sleep(time.Second)
	return done
}

// abandon sends a POST, and closes its connection after a second.
func (node *testNode) abandon(t *testing.T, path, body, key string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node.HTTPAddr()+strings.TrimSpace(path), strings.NewReader(body))
	require.NoError(t, err)
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	_, err = node.transport.RoundTrip(r)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	time.Sleep(time.Second)
}

func TestQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		post := func(status int, verb, body string, args ...any) string {
			t.Helper()
			return node.expect(t, status, "POST"+mailQueue+"/"+verb, fmt.Sprintf(body, args...))
		}
		require.Contains(t, post(404, "enqueue", `{"payload":"a"}`), "queue_not_found")
		node.expect(t, 400, "PUT /v1/queues/default/mail", "")
		for _, path := range []string{mailQueue, mailQueue, " /v1/queues/queues/a%2Fb"} {
			node.expect(t, 204, "PUT"+path, "")
		}
		node.expect(t, 404, "POST /v1/queues/queues/typo/claim", "")
		post(204, "claim", "")
		for _, c := range [][3]string{
			{"enqueue", `{}`, "payload"}, {"enqueue", `{"payload":"a","delay":"-1s"}`, "delay"}, {"claim", `{"wait":"1h"}`, "wait"},
			{"ack", `{"receipt":"x"}`, "receipt"}, {"extend", `{"receipt":"x"}`, "visibility_timeout"}, {"retry", `{}`, "job ID"},
		} {
			require.Contains(t, post(400, c[0], "%s", c[1]), c[2])
		}
		post(413, "enqueue", `{"payload":%q}`, strings.Repeat("x", queue.MaxPayloadLen+1))

		id := stringIn(t, post(200, "enqueue", `{"payload_base64":"/w=="}`), "id")
		post(200, "enqueue", `{"payload":"","delay":"1h"}`)
		time.Sleep(5 * time.Second)
		require.Regexp(t, `^{"queues":\[{"keyspace":"queues","name":"a/b",[^}]*},{"keyspace":"queues","name":"mail",`+
			`"ready":1,"delayed":1,"in_flight":0,"dead":0,"oldest_ready_seconds":[45][.0-9]*}\],"truncated":false}`, node.expect(t, 200, "GET /v1/queues", ""))
		require.Contains(t, node.expect(t, 200, "GET /v1/queues?keyspace=queues&limit=1", ""), `}],"truncated":true`)

		job := post(200, "claim", `{"visibility_timeout":"2s","max_deliveries":1}`)
		require.Equal(t, "/w==", stringIn(t, job, "payload_base64"))
		receipt := stringIn(t, job, "receipt")
		post(204, "extend", `{"receipt":%q,"visibility_timeout":"1m"}`, receipt)
		post(204, "claim", `{"wait":"5s"}`)
		post(204, "release", `{"receipt":%q,"reason":"bounced"}`, receipt)
		require.Contains(t, post(409, "ack", `{"receipt":%q}`, receipt), "not_owner")
		require.Equal(t, "bounced", stringIn(t, node.expect(t, 200, "GET"+mailQueue+"/dead?limit=5", ""), "reason"))

		post(204, "retry", `{"id":%q}`, id)
		post(404, "retry", `{"id":%q}`, id)
		post(204, "release", `{"receipt":%q}`, stringIn(t, post(200, "claim", `{"max_deliveries":1}`), "receipt"))
		post(204, "discard", `{"id":%q}`, id)
		post(200, "enqueue", `{"payload":{"to":"<ann>"},"delay":"3s"}`)
		job = post(200, "claim", `{"wait":"5s"}`)
		require.Equal(t, `{"to":"<ann>"}`, stringIn(t, job, "payload"))
		post(204, "ack", `{"receipt":%q}`, stringIn(t, job, "receipt"))
		require.Contains(t, node.expect(t, 200, "GET"+mailQueue, ""), `"ready":0,"delayed":1,"in_flight":0,"dead":0,"oldest_ready_seconds":0}`)
	})
}

func TestLongPollsShareAWatchAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, ctx := start(t), t.Context()
		node.expect(t, 204, "PUT"+mailQueue, "")
		q, err := queue.Open(ctx, node.db, "queues", "mail", queue.Options{})
		require.NoError(t, err)
		defer q.Close()
		door, address := node.serve(t, httpdoor.Options{MaxStreams: 3}, time.Minute)
		const claim, wait = "POST" + mailQueue + "/claim", `{"wait":"10m","visibility_timeout":"1h"}`
		var polls []<-chan answer
		for range 3 {
			polls = append(polls, node.askLater(t, address, claim, wait))
		}
		report, err := node.db.Activities(ctx, client.ActivityFilter{Kind: client.ActivityWatch})
		require.NoError(t, err)
		require.Len(t, report.Activities, 1)
		require.Equal(t, 503, node.ask(t, address, claim, wait).code)

		node.abandon(t, mailQueue+"/claim", wait, "")
		for _, payload := range []string{"a", "b"} {
			_, err = q.Enqueue(ctx, []byte(payload))
			require.NoError(t, err)
		}
		require.Equal(t, "a", stringIn(t, (<-polls[0]).body, "payload"))
		second := (<-polls[1]).body
		require.Equal(t, "b", stringIn(t, second, "payload"))
		job, err := q.Delivery(stringIn(t, second, "receipt"))
		require.NoError(t, err)
		require.NoError(t, job.Ack(ctx))

		began := time.Now()
		door.Close(ctx)
		require.Equal(t, "stopping", stringIn(t, (<-polls[2]).body, "code"))
		require.Less(t, time.Since(began), time.Second)
	})
}

func TestQueuesAndLocksOfUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Permissions()), t.Context()
		node := firstNode(t, c)
		grant := func(p client.Permission, keyspace, prefix string) client.Grant {
			return client.Grant{Permission: p, Keyspace: keyspace, Prefix: []byte(prefix)}
		}
		writeMail := grant(client.PermissionWrite, "queues", "mail/")
		admin := "Authorization: Bearer " + c.Token(t, "boss", grant(client.PermissionAdmin, client.AllKeyspaces, ""))
		ann := "Authorization: Bearer " + c.Token(t, "ann", writeMail, grant(client.PermissionRead, "queue*", "mail/"),
			grant(client.PermissionRead, "queues", "ma"), grant(client.PermissionRead, "default", "lock/mine/"))
		ask := func(status int, user, request, body string) string {
			t.Helper()
			a := node.ask(t, node.HTTPAddr(), request, body, user)
			require.Equal(t, status, a.code, "%s: %s", request, a.body)
			return a.body
		}
		ask(403, ann, "PUT"+mailQueue, "")
		ask(204, admin, "PUT /v1/queues/queues/secret", "")
		ask(204, ann, "PUT"+mailQueue, "")
		ask(403, ann, "PUT /v1/queues/queues/maps", "")
		ask(403, ann, "GET /v1/queues/queues/secret", "")
		ask(403, ann, "GET /v1/queues/queues/missing", "")
		ask(200, admin, "POST /v1/locks/default/mine/acquire", "")
		ask(200, admin, "POST /v1/locks/default/secret/acquire", "")
		ask(403, ann, "POST /v1/locks/default/mine/acquire", "")
		for _, list := range []string{"GET /v1/queues", "GET /v1/locks"} {
			require.Contains(t, ask(200, admin, list, ""), "secret")
			own := ask(200, ann, list, "")
			require.Equal(t, 1, strings.Count(own, `"name"`), own)
			require.NotContains(t, own, "secret")
		}

		poll := node.askLater(t, node.HTTPAddr(), "POST"+mailQueue+"/claim", `{"wait":"10m"}`, ann)
		_, err := c.DB.Auth().Revoke(ctx, "ann", writeMail)
		require.NoError(t, err)
		require.Contains(t, (<-poll).body, "permissions have changed")
		ask(403, ann, "POST"+mailQueue+"/claim", `{"wait":"10m"}`)
	})
}

func TestQueuesWithIdempotencyKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		const (
			enqueue = "POST" + mailQueue + "/enqueue"
			claim   = "POST" + mailQueue + "/claim"
			wait    = `{"wait":"1m"}`
		)
		twice := func(key, request, body, want string) string {
			t.Helper()
			first := node.keyed(t, key, request, body)
			require.Contains(t, first, want)
			require.Equal(t, first, node.keyed(t, key, request, body))
			return first[len("200"):]
		}
		twice("create", "PUT"+mailQueue, "", "204")

		// The poll first finds nothing, and then a job whose delay only a sweep ends. Neither may be kept as its outcome.
		poll := node.askLater(t, node.HTTPAddr(), claim, wait, withKey("c1"))
		id := stringIn(t, twice("e1", enqueue, `{"payload":"a","delay":"2s"}`, "200"), "id")
		job := (<-poll).body
		require.Equal(t, id, stringIn(t, job, "id"))
		require.Contains(t, node.keyed(t, "e1", enqueue, `{"payload":"b"}`), "422")

		large := strings.Repeat("x", queue.MaxPayloadLen)
		twice("e2", enqueue, `{"payload":"`+large+`"}`, "200")
		require.JSONEq(t, job, twice("c1", claim, wait, "200"))
		twice("ack", "POST"+mailQueue+"/ack", fmt.Sprintf(`{"receipt":%q}`, stringIn(t, job, "receipt")), "204")
		require.JSONEq(t, job, twice("c1", claim, wait, "200"))
		require.Len(t, stringIn(t, twice("c2", claim, "", "200"), "payload"), len(large))
		twice("c3", claim, "", "204")
		require.Contains(t, node.expect(t, 200, "GET"+mailQueue, ""), `"ready":0,"delayed":0,"in_flight":1,`)
	})
}

func TestUncountedRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		const post = "POST /v1/queues/outbox/mails/"
		node.expect(t, 204, "PUT /v1/queues/outbox/mails", "")
		node.expect(t, 200, post+"enqueue", `{"payload":"p"}`)
		for range 2 {
			var job struct{ Receipt string }
			require.NoError(t, json.Unmarshal([]byte(node.expect(t, 200, post+"claim", `{"max_deliveries":1}`)), &job))
			release := `{"uncounted":true,"receipt":"` + job.Receipt + `"}`
			node.expect(t, 400, post+"release", `{"delay":"1s",`+release[1:])
			require.Equal(t, "204", node.keyed(t, job.Receipt, post+"release", release))
			require.Equal(t, "204", node.keyed(t, job.Receipt, post+"release", release))
			node.expect(t, 409, post+"release", release)
		}
	})
}

func TestQueueOfAnAppInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const path = " /v1/queues/shop/mail"
		node := start(t)
		require.NoError(t, node.db.CreateKeyspace(t.Context(), "shop", client.KeyspaceOptions{Group: client.GroupRule{Elements: 1}, Protected: true}))
		node.expect(t, 204, "PUT"+path, "")
		for _, key := range []string{"a", "a", "b", "c"} {
			node.ask(t, node.HTTPAddr(), "POST /v1/txn", `{"then":[{"op":"queue.enqueue","keyspace":"shop","queue":"mail","payload":"x"}]}`, "Idempotency-Key: "+key)
		}
		var claimed struct{ Jobs []struct{ Receipt string } }
		require.NoError(t, json.Unmarshal([]byte(node.ask(t, node.HTTPAddr(), "POST"+path+"/claim", `{"batch":9}`, "Idempotency-Key: d").body), &claimed))
		require.Len(t, claimed.Jobs, 3)
		node.expect(t, 204, "POST"+path+"/claim", `{"batch":9}`)
		both := fmt.Sprintf("[%q,%q]", claimed.Jobs[0].Receipt, claimed.Jobs[1].Receipt)
		require.JSONEq(t, `{"ended":[]}`, node.expect(t, 200, "POST"+path+"/extend", `{"visibility_timeout":"1m","receipts":`+both+`}`))
		require.JSONEq(t, `{"ended":[]}`, node.expect(t, 200, "POST"+path+"/ack", `{"receipts":`+both+`}`))
		require.JSONEq(t, `{"ended":`+both+`}`, node.expect(t, 200, "POST"+path+"/ack", `{"receipts":`+both+`}`))
		node.expect(t, 204, "POST"+path+"/purge", "")
		require.Contains(t, node.expect(t, 200, "GET"+path, ""), `"in_flight":0`)
		node.expect(t, 204, "DELETE"+path, "")
		require.Contains(t, node.expect(t, 404, "POST"+path+"/purge", ""), "queue_not_found")
	})
}
