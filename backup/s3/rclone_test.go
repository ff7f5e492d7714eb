//go:build integration

package s3

import (
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup/s3/s3test"
)

// open returns a folder of a bucket on a server of the test. It makes the bucket.
func open(t *testing.T, name string) *Bucket {
	t.Helper()
	b, err := Open(name)
	require.NoError(t, err)
	require.NoError(t, b.client.Load().MakeBucket(t.Context(), b.name, minio.MakeBucketOptions{}))
	return b
}

// TestBucket keeps files on a real server, and meets the errors of users.
func TestBucket(t *testing.T) {
	s3test.Start(t)
	b, ctx := open(t, "s3://backups/my folder/ü"), t.Context()
	content := []byte(strings.Repeat("content", 3<<20)) // 21 MiB: more than minio-go would send in one part
	_, err := b.List(ctx, "")
	require.NoError(t, err)
	require.NoError(t, b.Put(ctx, "a/data/1", content))
	require.NoError(t, b.Put(ctx, "a/plan", []byte("old")))
	require.NoError(t, b.Put(ctx, "a/plan", []byte("plan")))
	require.NoError(t, b.Put(ctx, "small", []byte("x")))

	got, err := b.Get(ctx, "a/data/1", int64(len(content)))
	require.NoError(t, err)
	require.True(t, slices.Equal(content, got))
	got, err = b.Get(ctx, "a/plan", 2)
	require.NoError(t, err)
	require.Equal(t, "pla", string(got))
	got, err = b.Get(ctx, "small", 5)
	require.NoError(t, err)
	require.Equal(t, "x", string(got))
	_, err = b.Get(ctx, "a/none", 5)
	require.ErrorIs(t, err, fs.ErrNotExist)

	names, err := b.List(ctx, "a")
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"data", "plan"}, names)
	names, err = b.ListAfter(ctx, "a", "pl")
	require.NoError(t, err)
	require.Contains(t, names, "plan")
	names, err = b.List(ctx, "none")
	require.NoError(t, err)
	require.Empty(t, names)
	var many []string
	for i := range 100 {
		many = append(many, fmt.Sprintf("many/%d", i))
		if i%10 == 0 {
			require.NoError(t, b.Put(ctx, many[i], []byte("x")))
		}
	}
	require.NoError(t, b.Remove(ctx, many))
	require.NoError(t, b.Remove(ctx, many[:1]))
	require.NoError(t, b.Remove(ctx, []string{"a/data/1", "a/plan"}))
	names, err = b.List(ctx, "")
	require.NoError(t, err)
	require.Contains(t, names, "small")
	for _, folder := range []string{"a/data", "many"} { // the folders may stay for a while
		names, err = b.List(ctx, folder)
		require.NoError(t, err)
		require.Empty(t, names)
	}

	ended, end := context.WithCancel(ctx)
	end()
	require.ErrorIs(t, b.Put(ended, "x", nil), context.Canceled)
	_, err = b.List(ended, "")
	require.ErrorIs(t, err, context.Canceled)

	for want, change := range map[string]func(t *testing.T) string{
		"has no bucket none: create it first": func(*testing.T) string { return "s3://none" },
		"does not know the access key (AWS_ACCESS_KEY_ID)": func(t *testing.T) string {
			t.Setenv("AWS_ACCESS_KEY_ID", "unknown")
			return "s3://backups"
		},
		"refuses the signature: the secret key is wrong (AWS_SECRET_ACCESS_KEY)": func(t *testing.T) string {
			t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong-secret")
			return "s3://backups"
		},
	} {
		t.Run(want, func(t *testing.T) {
			b, err := Open(change(t))
			require.NoError(t, err)
			_, err = b.List(ctx, "")
			require.ErrorContains(t, err, want)
			require.NotContains(t, err.Error(), "secret-")
		})
	}
}

// TestBucketBehindAFaultyProxy: a conditional put meets a conflict, then loses its answer, and then finds its own file.
func TestBucketBehindAFaultyProxy(t *testing.T) {
	s3test.Start(t)
	open(t, "s3://backups")
	server, err := url.Parse(os.Getenv("AWS_ENDPOINT_URL"))
	require.NoError(t, err)
	forward := httputil.NewSingleHostReverseProxy(server)
	var puts atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut {
			forward.ServeHTTP(w, r)
			return
		}
		switch puts.Add(1) {
		case 1:
			http.Error(w, "<Error><Code>ConditionalRequestConflict</Code></Error>", http.StatusConflict)
		case 2:
			forward.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		default:
			http.Error(w, "<Error><Code>PreconditionFailed</Code></Error>", http.StatusPreconditionFailed)
		}
	}))
	defer proxy.Close()
	t.Setenv("AWS_ENDPOINT_URL", proxy.URL)
	b, err := Open("s3://backups")
	require.NoError(t, err)
	require.NoError(t, b.PutNew(t.Context(), "a", []byte("first")))
	require.ErrorIs(t, b.PutNew(t.Context(), "a", []byte("first")), fs.ErrExist, "another call with the same content")
	got, err := b.Get(t.Context(), "a", 10)
	require.NoError(t, err)
	require.Equal(t, "first", string(got))
}
