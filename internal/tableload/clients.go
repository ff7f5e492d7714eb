package tableload

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
)

// Client runs one operation of a workload, and fails unless its answer is want.
type Client func(ctx context.Context, workload string, want []Record) error

// Check returns err if the operation has failed, and otherwise an error if its answer is not want.
func Check(want, got []Record, err error) error {
	// Only records with a buyer, which is a pointer, need the slower reflect.DeepEqual.
	if err == nil && !slices.Equal(got, want) && !reflect.DeepEqual(got, want) {
		return fmt.Errorf("the answer is %+v instead of %+v", got, want)
	}
	return err
}

// FromGo returns a Client that uses the Go client. It calls the same functions as that of ByHTTP.
func FromGo(db *client.DB) Client {
	return func(ctx context.Context, workload string, want []Record) (err error) {
		r := want[0]
		got := table.Page[Record]{Records: make([]Record, 1)}
		sell := client.NewFunc[Record, Record](workload)
		order := Record{ID: r.ID, Buyer: r.Buyer}
		switch workload {
		case "reserve":
			got.Records[0], err = sell.Call(ctx, db.Keyspace("seats").Home(tuple.MustPack(r.ID)), order)
		case "sale":
			got.Records[0], err = client.NewFunc[Record, Record]("reserve").Call(ctx, db.App("tickets"), order)
		case "mine":
			got.Records, err = client.NewFunc[string, []Record](workload).Call(ctx, db.App("tickets"), *r.Buyer)
		case "tenants":
			got.Records[0], err = sell.Call(ctx, db.App("tickets"), r)
		case "get":
			got.Records[0], err = tabledb.Get(ctx, db, articles, r.ID)
		case "list", "applist":
			query := table.Query{Index: "by-author", Equal: []any{r.Author}, Limit: 10}
			got, err = tabledb.List(ctx, db, listed[workload], query)
		default:
			got.Records, err = client.NewFunc[any, []Record](workload).Call(ctx, db, nil)
		}
		return Check(want, got.Records, err)
	}
}

// ByHTTP returns a Client that sends plain HTTP requests on one connection. To cost as little as
// PostgreSQL's driver, it uses no http.Client, and looks for the text of the answer instead of parsing the response.
func ByHTTP(conn net.Conn) Client {
	in := bufio.NewReader(conn)
	return func(_ context.Context, workload string, want []Record) error {
		deadline := time.Now().Add(30 * time.Second)
		_ = conn.SetDeadline(deadline) // if this or the write fails, so does the read
		_, _ = conn.Write(request(workload, want[0], deadline.Add(time.Minute)))
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			return err
		}

		text, _ := json.Marshal(want)
		if len(want) == 1 { // a single record may come without an array around it
			text = bytes.Trim(text, "[]")
		}
		got, err := io.ReadAll(response.Body)
		if err == nil && !bytes.Contains(got, text) {
			return fmt.Errorf("the answer is %s instead of %s", got, text)
		}
		return err
	}
}

// request returns the HTTP request for r. A call with a buyer gets an automatic idempotency key that lasts until the
// given time. That includes the view "mine", because the TypeScript client cannot tell an app's views from its
// procedures.
func request(workload string, r Record, until time.Time) []byte {
	const protocol = " HTTP/1.1\r\nHost: localhost\r\nConnection: keep-alive\r\n"
	path := "/v1/call/" + workload + "?"
	body := "null"
	key := ""
	tenant := ""
	switch workload {
	case "key":
		return fmt.Appendf(nil, "GET /v1/kv/default?key=%d"+protocol+"\r\n", r.ID)
	case "get":
		return fmt.Appendf(nil, "GET /v1/tables/articles/record?key=%d"+protocol+"\r\n", r.ID)
	case "list", "applist":
		return fmt.Appendf(nil, "GET /v1/tables/%s/records?index=by-author&limit=10&equal=%d"+protocol+"\r\n",
			tables.Of(listed[workload]).Name(), r.Author)
	case "reserve":
		path += "keyspace=seats&home_base64=" + url.QueryEscape(base64.StdEncoding.EncodeToString(tuple.MustPack(r.ID)))
	case "sale":
		path = "/v1/call/tickets:reserve"
	case "mine":
		path = "/v1/call/tickets:mine"
	case "tenants":
		path = "/v1/call/tickets:tenants"
		tenant = `"hall":"` + r.Hall + `",`
	}

	if r.Buyer != nil {
		body = fmt.Sprintf(`{%s"id":%d,"buyer":%q}`, tenant, r.ID, *r.Buyer)
		if workload == "mine" {
			body = fmt.Sprintf("%q", *r.Buyer)
		}
		key = fmt.Sprintf("idempotency-key: locus-until-%d-%08x-0000-4000-8000-%012x\r\n",
			until.UnixMilli(), rand.Uint32(), rand.Uint64()>>16)
	}
	return fmt.Appendf(nil, "POST %s"+protocol+"content-type: application/json\r\n%sContent-Length: %d\r\n\r\n%s",
		path, key, len(body), body)
}
