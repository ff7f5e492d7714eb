//go:build integration

package permissions

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// secret is a part of every key and value that the users of the tests must not see.
const secret = "s3cret"

// The functions tell all they know when their argument is negative.
var testFunctions = []udf.Function{
	udf.Pure("square", func(_ context.Context, x int) (int, error) { return x * x, nil }),
	udf.ReadWrite("bump", func(ctx context.Context, tx udf.Tx, by int) (int, error) {
		v, _, err := tx.Get(tx.Call().Key)
		udf.Logf(ctx, "found %s", v)
		switch by {
		case -1:
			return 0, udf.Error(7, "the value is "+string(v))
		case -2:
			panic(string(v))
		case -3:
			return 0, tx.Put(append([]byte("other group "), v...), nil)
		case -4:
			return 0, &api.InvalidArgumentError{Reason: string(v)}
		}
		return len(v), errors.Join(err, tx.Put(tx.Call().Key, append(v, make([]byte, by)...)))
	}),
	udf.Range("rows", udf.Aggregate[int, int, int]{
		Init: func(arg int) (int, error) { return arg, nil },
		Add: func(ctx context.Context, acc int, b udf.Batch) (int, error) {
			for key := range b.All() {
				udf.Logf(ctx, "at %s", key)
				if acc < 0 {
					return 0, udf.Error(7, "the key is "+string(key))
				}
			}
			return acc + b.Len(), nil
		},
		Merge:  func(a, b int) (int, error) { return a + b, nil },
		Result: func(acc int) (int, error) { return acc, nil },
	}),
	udf.Map("lengths", func(_ context.Context, _ int, b udf.Batch, emit func(int) error) error {
		for _, value := range b.All() {
			if err := emit(len(value)); err != nil {
				return err
			}
		}
		return nil
	}),
	udf.Procedure("caller", func(ctx context.Context, _ txn.Tx, _ int) (string, error) { return udf.CallInfo(ctx).Caller, nil }, udf.Keyspaces("none")),
	udf.Inline(udf.Procedure("peek", func(_ context.Context, tx txn.Tx, _ int) (int, error) {
		v, _, err := tx.Get("vault", []byte("k"))
		return 0, errors.Join(err, udf.Error(7, "the value is "+string(v)))
	}, udf.ReadKeyspaces("vault"))),
}

func cluster(t testing.TB) *locustest.Cluster {
	return locustest.New(t, locustest.Nodes(3), locustest.Permissions(), locustest.Functions(testFunctions...))
}

var names struct {
	sync.Mutex
	next int
}

// unique returns a name that no other test has, also with -count.
func unique(name string) string {
	names.Lock()
	defer names.Unlock()
	names.next++
	return name + strconv.Itoa(names.next)
}

// grouped creates a keyspace whose groups end at the first slash, with some records.
func grouped(t testing.TB, c *locustest.Cluster, o client.KeyspaceOptions, records ...string) *client.Keyspace {
	name := unique("ks")
	o.Group = client.GroupRule{Delimiter: '/', Depth: 1}
	require.NoError(t, c.DB.CreateKeyspace(t.Context(), name, o))
	for _, key := range records {
		_, err := c.DB.Keyspace(name).Put(t.Context(), []byte(key), []byte(secret))
		require.NoError(t, err)
	}
	return c.DB.Keyspace(name)
}

func grant(p client.Permission, keyspace, prefix string) client.Grant {
	return client.Grant{Permission: p, Keyspace: keyspace, Prefix: []byte(prefix)}
}

func execute(keyspace, prefix string, functions ...string) (grants []client.Grant) {
	for _, f := range functions {
		grants = append(grants, client.Grant{Permission: client.PermissionExecute, Function: f, Keyspace: keyspace, Prefix: []byte(prefix)})
	}
	return grants
}

// raw is a gRPC connection to one node, without a client certificate.
type raw struct {
	*grpc.ClientConn
	token string
}

func rootsOf(t testing.TB, c *locustest.Cluster) *x509.CertPool {
	ca, err := os.ReadFile(c.CA())
	require.NoError(t, err)
	pool := x509.NewCertPool()
	require.True(t, pool.AppendCertsFromPEM(ca))
	return pool
}

func dial(t testing.TB, c *locustest.Cluster, node int) raw {
	conn, err := grpc.NewClient("passthrough:///"+c.Nodes[node].Addr(), grpc.WithContextDialer(c.Dial),
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: rootsOf(t, c)})))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return raw{ClientConn: conn}
}

func (r raw) as(token string) raw { return raw{r.ClientConn, token} }

func (r raw) context(ctx context.Context) context.Context {
	if r.token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, api.AuthorizationKey, api.BearerPrefix+r.token)
}

// do sends one request on a new Batch stream.
func (r raw) do(ctx context.Context, req *locuspb.Request) (*locuspb.Response, error) {
	ctx, cancel := context.WithCancel(r.context(ctx))
	defer cancel()
	s, err := locuspb.NewLocusClient(r).Batch(ctx)
	if err != nil {
		return nil, api.FromStatus(err)
	}
	_ = s.Send(&locuspb.BatchRequest{Requests: []*locuspb.Request{req}}) // Recv returns the reason
	m, err := s.Recv()
	if err != nil {
		return nil, api.FromStatus(err)
	}
	return m.Responses[0], api.FromProto(m.Responses[0].Error)
}

func layoutOf(t testing.TB, admin raw, name string) keys.Layout {
	resp, err := locuspb.NewLocusClient(admin).LookupKeyspace(admin.context(t.Context()), &locuspb.LookupKeyspaceRequest{Name: name})
	require.NoError(t, err)
	return message.Layout(resp.Keyspace)
}

func requireDenied(t testing.TB, err error, p client.Permission) {
	t.Helper()
	var denied *client.DeniedError
	require.ErrorAs(t, err, &denied)
	require.Equal(t, p, denied.Needs.Permission, denied)
}

func guest(t testing.TB, name string) []byte {
	module, err := os.ReadFile("../../../examples/guests/c/" + name + ".wasm")
	require.NoError(t, err)
	return module
}
