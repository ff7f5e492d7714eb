package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// fn runs "locus fn", and returns what it has printed on both streams.
func fn(t *testing.T, in, args string) string {
	a := locusWith(t, in, nil, strings.Fields("fn "+args)...)
	return a.out + a.err
}

func TestFnTestProcedure(t *testing.T) {
	const test = "test " + guestModules + "c/checkout.wasm "
	printed, _, _ := strings.Cut(fn(t, "", test+"--home ann --data "+guestModules+"checkout.jsonl"), "fuel")
	require.Equal(t, `result   ann/1000000001
deleted  carts: ann/tea
wrote    orders: ann/1000000001 = 10
wrote    sales: tea = 2
wrote    stock: tea = 8
`, printed)

	const data = `{"key":"ann/tea","value":1}` + "\n" + `{"keyspace":"stock","key":"tea","value":1}` + "\n"
	const expired = `{"keyspace":"stock","key":"tea","value":1,"expires":"2001-01-01T00:00:00Z"}`
	require.Regexp(t, `"keyspace": ?"sales"`, fn(t, data, test+"--home ann -k carts --data - -o json"))
	require.Contains(t, fn(t, data+expired, test+"--home ann -k carts --data -"), "sold out")
	require.Contains(t, fn(t, "", test+"--key ann"), "use --home")
	require.Contains(t, fn(t, "", test+"--home="), "--home is empty")
}

func TestFnCallProcedure(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := locustest.New(t)
		call := func(args string) string { return fn(t, "", args+" --addr "+c.Addrs()[0]) }
		put := func(keyspace, key, value string) {
			_, err := c.DB.Keyspace(keyspace).Put(t.Context(), []byte(key), []byte(value))
			require.NoError(t, err)
		}
		for _, name := range []string{"carts", "orders", "stock", "sales", "prices", "discounts"} {
			require.NoError(t, c.DB.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{}))
		}
		put("stock", "tea", "5")
		for _, step := range []struct{ language, want string }{{"c", "ann/1000000001"}, {"rust", "ann/1000000002"}, {"c", "sold out"}} {
			require.Contains(t, call("register checkout "+guestModules+step.language+"/checkout.wasm"), "checkout")
			put("carts", "ann/tea", "2")
			require.Contains(t, call("call checkout -k carts --home ann --raw"), step.want)
		}
		sales, err := c.DB.Keyspace("sales").Get(t.Context(), []byte("tea"))
		require.NoError(t, err)
		require.Equal(t, "4", string(sales.Value))

		require.Contains(t, call("call checkout --key ann --raw"), "use --home")
		require.Contains(t, call("call checkout --home ann"), "add --raw")
		require.Contains(t, call("call checkout --home ann --optimistic"), "--home cannot be used with")
		put("carts", "ann/tea", "1")
		for range 2 {
			require.Contains(t, call("call checkout -k carts --home ann --raw --dry-run"), "delete\tcarts\tann/tea\nput\torders\tann/")
		}
		require.Contains(t, call("call checkout --home= --raw"), "--home is empty")
		require.Contains(t, call("call checkout --raw"), `"checkout" is a procedure`)
		call("register order " + guestModules + "c/order.wasm")
		require.Contains(t, call("call order --home ann --raw tea"), "use --key instead of --home")
	})
}
