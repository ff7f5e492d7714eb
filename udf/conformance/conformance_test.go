//go:build integration

package conformance

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf"
)

type seat struct {
	Tenant string `json:"tenant"`
	Seat   string `json:"seat"`
	Holder string `json:"holder"`
}

var seats = table.MustDefine[seat]("box:seats", []string{"tenant", "seat"}, table.Index{Name: "holder", Fields: []string{"tenant", "holder"}})

var note = udf.ReadWrite("note", func(_ context.Context, tx udf.Tx, text []byte) ([]byte, error) {
	return nil, tx.Put(tx.Call().Key, text)
}, udf.Raw())

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestC(t *testing.T)    { conform(t, must(os.ReadFile("../wasm/testdata/tickets_c.wasm"))) }
func TestRust(t *testing.T) { conform(t, must(os.ReadFile("../wasm/testdata/tickets_rust.wasm"))) }

func conform(t *testing.T, module []byte) {
	for name, test := range map[string]func(*testing.T, []byte){"reserve": testReserve, "insert": testInsert, "mirror": testMirror, "view": testView} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, module) }) })
	}
}

func testReserve(t *testing.T, module []byte) {
	ctx, c := t.Context(), locustest.New(t, locustest.Permissions(), locustest.Functions(note))
	db, ks := c.DB, c.DB.Keyspace("default")
	must(db.RegisterFunction(ctx, "reserve", module))
	require.NoError(t, tabledb.Create(ctx, db, seats))
	require.NoError(t, queue.CreateKeyspace(ctx, db, "mail"))
	requests, outbox := must(queue.Open(ctx, db, "mail", "requests", queue.Options{})), must(queue.Open(ctx, db, "mail", "outbox", queue.Options{}))
	defer requests.Close()
	defer outbox.Close()
	lease := must(lock.NewMutex(ks, "sales", lock.Options{}).Lock(ctx))
	deadline := time.Now().Add(48 * time.Hour).Truncate(time.Millisecond)
	must(ks.Put(ctx, []byte("deadline"), nil, client.ExpiresAt(deadline)))

	execute := client.Grant{Permission: client.PermissionExecute, Keyspace: client.AllKeyspaces, Function: "reserve"}
	grants := []client.Grant{
		execute, {Permission: client.PermissionExecute, Keyspace: "default", Function: "note"},
		{Permission: client.PermissionRead, Keyspace: client.AllKeyspaces}, {Permission: client.PermissionWrite, Keyspace: client.AllKeyspaces},
	}
	ann := c.User(t, "ann", grants...)
	bob := c.User(t, "bob", grants...)
	eve := c.User(t, "eve", execute)
	claim := func() queue.Receipt {
		must(requests.Enqueue(ctx, nil))
		return must(requests.Claim(ctx)).Receipt
	}
	reserve := func(user *client.DB, name string, r queue.Receipt) (string, error) {
		arg := fmt.Sprintf("%s\n%s\n%s", name, r.Text(), lease.Token())
		return client.NewFunc[string, string]("reserve", client.Raw).Call(ctx, user.Keyspace("box").Home(tuple.MustPack("acme")), arg)
	}

	const name = "A1 \"ü\"\t\\" // it needs escapes in JSON
	first := claim()
	_, err := reserve(eve, name, first)
	require.ErrorAs(t, err, new(*client.DeniedError), "the procedure has only its caller's grants")
	require.JSONEq(t, fmt.Sprintf(`{"records":[{"tenant":"acme","seat":%q,"holder":"ann"}]}`, name), must(reserve(ann, name, first)))
	for _, payload := range []string{name, "ann"} {
		job := must(outbox.Claim(ctx))
		require.Equal(t, payload, string(job.Payload))
		require.NoError(t, job.Ack(ctx))
	}
	require.WithinDuration(t, time.Now().Add(time.Hour), must(ks.Get(ctx, []byte("hold"))).Expires.Time(), time.Minute)
	require.WithinDuration(t, deadline, must(ks.Get(ctx, []byte("offer"))).Expires.Time(), 0)
	time.Sleep(time.Second)
	require.Equal(t, name, string(must(ks.Get(ctx, []byte("note"))).Value))

	_, err = reserve(ann, "A2", first)
	require.Equal(t, &client.FunctionError{Function: "reserve", Message: queue.ErrNotOwner.Error()}, err)
	require.Equal(t, "taken", must(reserve(bob, name, claim())))
	require.Zero(t, must(requests.Counts(ctx)), "a procedure that handles a duplicate commits its other writes")
	require.Zero(t, must(outbox.Counts(ctx)))

	for _, name := range []string{"B2", "B1"} {
		must(reserve(bob, name, claim()))
	}
	require.JSONEq(t, `{"records":[{"tenant":"acme","seat":"B1","holder":"bob"},{"tenant":"acme","seat":"B2","holder":"bob"},
		{"tenant":"acme","seat":"B3","holder":"bob"}]}`, must(reserve(bob, "B3", claim())))
	require.Equal(t, queue.Counts{Ready: 6}, must(outbox.Counts(ctx)), "a reused instance chooses new job IDs")

	require.NoError(t, lease.Unlock(ctx))
	_, err = reserve(ann, "A2", claim())
	require.Equal(t, &client.FunctionError{Function: "reserve", Message: lock.ErrNotHeld.Error()}, err)
	require.NoError(t, seats.Check(ctx, tabledb.Runner(db), func(p table.Problem) { t.Error(p) }))
}

// testInsert requires that inserts into a partition stay in its range, also those that pay for a guest's garbage collection.
func testInsert(t *testing.T, module []byte) {
	calls := 20
	if len(module) > 1<<20 { // it has a garbage collector
		calls = 500
	}
	ctx, c := t.Context(), locustest.New(t, locustest.Configure(func(_ int, o *server.Options) { o.HTTPListen = "127.0.0.1:0" }))
	must(c.DB.RegisterFunction(ctx, "insert", module))
	require.NoError(t, tabledb.Create(ctx, c.DB, seats))
	insert, home := client.NewFunc[string, string]("insert", client.Raw), c.DB.Keyspace("box").Home(tuple.MustPack("acme"))
	var sum, most uint64
	for i := range calls {
		fuel := must(insert.Do(ctx, home, fmt.Sprint(i))).Fuel
		sum, most = sum+fuel, max(most, fuel)
	}
	t.Logf("the module has %d bytes; an insert uses %d fuel on average, and %d at most", len(module), sum/uint64(calls), most)

	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return c.Dial(ctx, addr)
	}}}
	response := must(web.Get("http://" + c.Nodes[0].HTTPAddr() + "/metrics"))
	defer response.Body.Close()
	require.Contains(t, string(must(io.ReadAll(response.Body))), fmt.Sprintf("\nlocus_procedures_at_home_total %d\n", calls))

	_, err := insert.Call(ctx, home, "7")
	require.ErrorAs(t, err, new(*client.FunctionError))
	require.ErrorContains(t, err, `box:seats already has a record with the primary key ("acme", "7")`)
}

func testView(t *testing.T, module []byte) {
	ctx, db := t.Context(), locustest.New(t).DB
	must(db.RegisterFunction(ctx, "read", module))
	require.NoError(t, tabledb.Create(ctx, db, seats))
	read := client.NewFunc[string, string]("read", client.Raw)
	for i, target := range []client.Target{db, db.Keyspace("box").Home(tuple.MustPack("acme"))} {
		must(db.Transact(ctx, func(tx *client.Tx) error { return seats.Insert(tx.Portable(), seat{"acme", fmt.Sprint(i), "ann"}) }))
		require.Equal(t, fmt.Sprint(i+1), must(read.Call(ctx, target, `{"op":"table.count","table":"box:seats","index":"holder","equal":["acme"]}`)))
	}
}

func testMirror(t *testing.T, module []byte) {
	ctx, db := t.Context(), locustest.New(t).DB
	must(db.RegisterFunction(ctx, "mirror", module))
	require.NoError(t, db.CreateKeyspace(ctx, "mirror", client.KeyspaceOptions{}))
	ks, key := db.Keyspace("default"), tuple.MustPack("acme", 7)
	must(db.CreateTrigger(ctx, "mirror", client.Trigger{On: ks.All(), Run: "mirror"}))
	must(ks.Put(ctx, key, []byte("value")))
	time.Sleep(5 * time.Second)
	require.Equal(t, "value", string(must(db.Keyspace("mirror").Get(ctx, key)).Value))
}
