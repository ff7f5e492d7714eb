package e2e

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/client/otellocus"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd/otlp"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// collector receives spans with OTLP over HTTP.
type collector struct {
	t     *testing.T
	mu    sync.Mutex
	spans []*tracepb.Span
}

func (c *collector) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	var m collectorpb.ExportTraceServiceRequest
	assert.NoError(c.t, err)
	assert.NoError(c.t, proto.Unmarshal(body, &m))
	assert.Equal(c.t, "/v1/traces", r.URL.Path)
	assert.NotContains(c.t, string(body), "secret")
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range m.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			c.spans = append(c.spans, scope.Spans...)
		}
	}
}

// tree returns the spans below a parent by their paths, such as "put t/locus.put/queue", in the order of their start.
func (c *collector) tree(parent []byte, prefix string) (paths []string, spans map[string]*tracepb.Span) {
	c.mu.Lock()
	children := slices.DeleteFunc(slices.Clone(c.spans), func(s *tracepb.Span) bool { return !bytes.Equal(s.ParentSpanId, parent) })
	c.mu.Unlock()
	slices.SortFunc(children, func(a, b *tracepb.Span) int { return int(a.StartTimeUnixNano - b.StartTimeUnixNano) })
	spans = make(map[string]*tracepb.Span)
	for _, s := range children {
		below, byPath := c.tree(s.SpanId, prefix+s.Name+"/")
		paths, spans[prefix+s.Name] = append(append(paths, prefix+s.Name), below...), s
		for path, s := range byPath {
			spans[path] = s
		}
	}
	return paths, spans
}

func attributeOf(s *tracepb.Span, key string) string {
	for _, a := range s.GetAttributes() {
		if a.Key == key {
			return a.Value.GetStringValue()
		}
	}
	return ""
}

// requireOrder checks that want is a subsequence of paths. Retries, and waits that depend on timing, may add others.
func requireOrder(t *testing.T, paths []string, prefix string, want ...string) {
	t.Helper()
	rest := paths
	for _, w := range want {
		i := slices.Index(rest, prefix+w)
		require.GreaterOrEqual(t, i, 0, "%s is missing or out of order in:\n%s", prefix+w, strings.Join(paths, "\n"))
		rest = rest[i+1:]
	}
}

func exportTraces(t *testing.T, endpoint string, log io.Writer) (_ *sdktrace.TracerProvider, stop func()) {
	provider, stop, err := otlp.Configure(t.Context(), endpoint, "dev", slog.New(slog.NewTextHandler(log, nil)), os.Getenv)
	require.NoError(t, err)
	t.Cleanup(stop)
	return provider.(*sdktrace.TracerProvider), stop
}

func openTraced(t *testing.T, c *locustest.Cluster, tracer client.Tracer) *client.DB {
	db, err := client.Open(t.Context(), client.Options{Addrs: c.Addrs(), Tracer: tracer, Timeout: tracingTimeout})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

func move(_ context.Context, tx txn.Tx, _ string) (bool, error) {
	if _, _, err := tx.Get("t", []byte("z secret")); err != nil {
		return false, err
	}
	return true, errors.Join(tx.Put("t", []byte("a secret"), []byte("{}")), tx.Put("t", []byte("z secret"), []byte("{}")))
}

func TestSpans(t *testing.T) {
	received := &collector{t: t}
	receiver := httptest.NewServer(received)
	t.Cleanup(receiver.Close)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", receiver.URL)
	provider, _ := exportTraces(t, "", io.Discard)
	c := locustest.New(t, locustest.Nodes(3), locustest.Functions(functions.All()...), locustest.Functions(udf.Procedure("move", move, udf.Keyspaces("t"))),
		locustest.Configure(func(_ int, o *server.Options) { o.TracerProvider, o.Reads = provider, "index" }))
	require.NoError(t, c.DB.CreateKeyspace(t.Context(), "t", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
	db := openTraced(t, c, otellocus.Tracer(provider))
	ks := db.Keyspace("t")
	a := []byte("a secret")
	z := []byte("z secret")
	// The ranges have different leaseholders, so that the trace context has to cross the network between nodes.
	require.NoError(t, c.WaitHealthy(t.Context()))
	ranges, err := ks.Ranges(t.Context())
	require.NoError(t, err)
	lead := func(t *testing.T, r, node int) {
		// The balancer leaves a lease alone only after it has moved, so it goes to another node first.
		for _, to := range []int{(node + 2) % len(c.Nodes), node} {
			require.NoError(t, c.DB.TransferRange(t.Context(), ranges[r].ID, client.StoreID(c.Nodes[to].StoreID())))
		}
	}
	lead(t, 0, 0)
	lead(t, 1, 1)

	traced := func(t *testing.T, operation func(context.Context) error) (paths []string, spans map[string]*tracepb.Span) {
		ctx, root := provider.Tracer("test").Start(t.Context(), "root")
		require.NoError(t, operation(ctx))
		id := root.SpanContext().SpanID()
		require.Eventually(t, func() bool { // the span of a stream ends after its last response
			assert.NoError(t, provider.ForceFlush(t.Context()))
			paths, spans = received.tree(id[:], "")
			return len(paths) > 1
		}, tracingTimeout/2, time.Millisecond)
		return paths, spans
	}
	put := func(ctx context.Context) error { _, err := ks.Put(ctx, a, []byte(`{"secret": 1}`)); return err }

	t.Run("put", func(t *testing.T) {
		paths, spans := traced(t, put)
		requireOrder(t, paths, "put t/locus.put/", "queue", "evaluate", "replication", "apply")
		caller, node := spans["put t"], spans["put t/locus.put"]
		require.Equal(t, []tracepb.Span_SpanKind{tracepb.Span_SPAN_KIND_CLIENT, tracepb.Span_SPAN_KIND_SERVER}, []tracepb.Span_SpanKind{caller.Kind, node.Kind})
		require.Equal(t, "t", attributeOf(node, "locus.keyspace"))
		require.Equal(t, node.EndTimeUnixNano, spans["put t/locus.put/apply"].EndTimeUnixNano)
	})
	t.Run("get", func(t *testing.T) {
		paths, _ := traced(t, func(ctx context.Context) error { _, err := ks.Get(ctx, a); return err })
		requireOrder(t, paths, "get t/locus.get/", "read_index", "read")
	})
	t.Run("get many", func(t *testing.T) {
		paths, _ := traced(t, func(ctx context.Context) error { _, err := ks.GetMany(ctx, [][]byte{a, z}); return err })
		requireOrder(t, paths, "get_many t/", "locus.get/read", "locus.get/read")
		require.NotContains(t, paths, "get_many t/locus.timestamp")
	})
	t.Run("scan", func(t *testing.T) {
		paths, _ := traced(t, func(ctx context.Context) (err error) {
			for _, err = range ks.Scan(ctx, ks.All()) {
			}
			return err
		})
		requireOrder(t, paths, "scan t/", "locus.timestamp", "locus.timestamp", "locus.scan/read", "locus.scan/read")
	})
	t.Run("call", func(t *testing.T) {
		paths, spans := traced(t, func(ctx context.Context) error {
			_, err := client.NewFunc[int64, int64]("counter").Call(ctx, ks.Key([]byte("counter secret")), 1)
			return err
		})
		requireOrder(t, paths, "call counter/locus.call/", "queue", "function", "replication", "apply")
		require.Equal(t, "counter", attributeOf(spans["call counter/locus.call"], "locus.function"))
	})
	t.Run("transaction with a conflict", func(t *testing.T) {
		interfere := sync.OnceValue(func() error { _, err := c.DB.Keyspace("t").Put(t.Context(), a, []byte("{}")); return err })
		paths, spans := traced(t, func(ctx context.Context) error {
			_, err := db.Transact(ctx, func(tx *client.Tx) error {
				_, err := tx.Get(ks.Key(a))
				tx.Put(ks.Key(a), []byte("{}"))
				tx.Put(ks.Key(z), []byte("{}"))
				return errors.Join(err, interfere())
			})
			return err
		})
		requireOrder(t, paths, "transact/", "locus.get/read", "commit", "locus.get/read", "commit")
		requireOrder(t, paths, "transact/commit/locus.commit/", "ranges", "locus.lock/replication", "evaluate", "replication")
		require.Equal(t, "conflict", spans["transact"].Events[0].Attributes[0].Value.GetStringValue())
	})
	t.Run("view", func(t *testing.T) {
		paths, _ := traced(t, func(ctx context.Context) error {
			_, err := db.View(ctx, func(tx *client.ReadTx) error { _, err := tx.GetMany(ks.Key(a)); return err })
			return err
		})
		requireOrder(t, paths, "view/", "locus.get/read")
	})
	t.Run("procedure", func(t *testing.T) {
		paths, _ := traced(t, func(ctx context.Context) error {
			_, err := client.NewFunc[string, bool]("move").Call(ctx, ks.Home(a), "secret")
			return err
		})
		requireOrder(t, paths, "procedure move/locus.procedure/", "function", "locus.get/read", "locus.lock/replication", "replication")
	})
	t.Run("query", func(t *testing.T) {
		paths, _ := traced(t, func(ctx context.Context) error {
			_, err := db.Query(ctx, ks.All(), client.Query{Where: "secret > 0", Aggregates: []string{"count()"}})
			return err
		})
		requireOrder(t, paths, "query t/locus.query/", "ranges", "locus.timestamp", "locus.run_range/function", "locus.run_range/function")
	})
	t.Run("pipeline", func(t *testing.T) {
		paths, _ := traced(t, func(ctx context.Context) (err error) {
			for _, err = range db.QueryRows(ctx, ks.All(), client.Query{Aggregates: []string{"count()"}}) {
			}
			return err
		})
		requireOrder(t, paths, "pipeline t/locus.pipeline/", "ranges", "client")
	})
	t.Run("error", func(t *testing.T) {
		_, spans := traced(t, func(ctx context.Context) error {
			_, err := ks.Put(ctx, a, []byte("secret"), client.IfAbsent())
			require.ErrorAs(t, err, new(*client.ConditionError))
			return nil
		})
		for _, path := range []string{"put t", "put t/locus.put"} {
			require.Equal(t, "condition_failed", attributeOf(spans[path], "error.type"))
			require.Equal(t, tracepb.Status_STATUS_CODE_ERROR, spans[path].Status.Code)
		}
	})
	t.Run("retry", func(t *testing.T) {
		lead(t, 0, 0)
		require.NoError(t, put(t.Context()))
		lead(t, 0, 2)
		_, spans := traced(t, put)
		require.NotEmpty(t, spans["put t"].Events)
		require.Equal(t, "not_leaseholder", spans["put t"].Events[0].Attributes[0].Value.GetStringValue())
	})
	t.Run("HTTP", func(t *testing.T) {
		const trace = "00-0123456789abcdef0123456789abcdef-"
		for _, test := range []struct {
			parent, flags string
			traced        bool
		}{{"00000000000000a1", "01", true}, {"00000000000000a2", "00", false}, {"00000000000000a3", "1", false}} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+c.Nodes[0].HTTPAddr()+"/v1/kv/t?key=secret", strings.NewReader("1"))
			require.NoError(t, err)
			req.Header.Set("traceparent", trace+test.parent+"-"+test.flags)
			resp, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Less(t, resp.StatusCode, 300)
			require.NoError(t, provider.ForceFlush(t.Context()))
			id, _ := hex.DecodeString(test.parent)
			paths, _ := received.tree(id, "")
			require.Equal(t, test.traced, slices.Contains(paths, "locus.put/replication"), "%+v: %s", test, paths)
		}
	})
	t.Run("untraced requests have no spans", func(t *testing.T) {
		_, err := c.DB.Keyspace("t").Put(t.Context(), a, nil)
		require.NoError(t, err)
		require.NoError(t, provider.ForceFlush(t.Context()))
		roots, _ := received.tree(nil, "")
		require.False(t, slices.ContainsFunc(roots, func(path string) bool { return strings.HasPrefix(path, "locus.") }))
	})
}

const tracingTimeout = time.Minute

// The collector accepts an export and never answers, so requests and the shutdown would hang if they waited for it.
func TestAHangingCollectorHoldsUpNothing(t *testing.T) {
	exporting, end := make(chan struct{}), make(chan struct{})
	began := sync.OnceFunc(func() { close(exporting) })
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { began(); <-end }))
	t.Cleanup(receiver.Close)
	t.Cleanup(func() { close(end) })
	for name, value := range map[string]string{
		"OTEL_BSP_MAX_QUEUE_SIZE": "4", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE": "1", "OTEL_BSP_EXPORT_TIMEOUT": "3600000", "OTEL_EXPORTER_OTLP_TIMEOUT": "3600000",
	} {
		t.Setenv(name, value)
	}
	log, err := os.Create(filepath.Join(t.TempDir(), "log")) // the exporter may write to it concurrently
	require.NoError(t, err)
	defer log.Close()
	provider, stop := exportTraces(t, receiver.URL, log)
	c := locustest.New(t, locustest.Configure(func(_ int, o *server.Options) { o.TracerProvider = provider }))
	ks := openTraced(t, c, otellocus.Tracer(provider)).Keyspace("default")
	for range 20 {
		_, err := ks.Put(t.Context(), []byte("k"), nil)
		require.NoError(t, err)
		<-exporting
	}
	require.NoError(t, c.Nodes[0].Stop(t.Context()))
	stop()
	logged, err := os.ReadFile(log.Name())
	require.NoError(t, err)
	require.Contains(t, string(logged), "the last traces were not exported")
}
