package s3

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup/s3/s3test"
	"github.com/locuskv/locus/internal/testport"
)

// open returns a folder of a bucket on a server of the test. It makes the bucket.
func open(t *testing.T, name string) *Bucket {
	t.Helper()
	b, err := Open(name)
	require.NoError(t, err)
	require.NoError(t, b.client.MakeBucket(t.Context(), b.name, minio.MakeBucketOptions{}))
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

// TestNames refuses wrong names and settings before anything is sent, and repeats no password.
func TestNames(t *testing.T) {
	s3test.Isolate(t)
	t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
	_, err := Open("s3://backups")
	require.ErrorContains(t, err, "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE")
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	_, err = Open("s3://backups")
	require.ErrorContains(t, err, "must both be set")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "password")
	for name, want := range map[string]string{
		"s3://":                       `"" is an invalid bucket name`,
		"s3://My Bucket/x":            `"My Bucket" is an invalid bucket name`,
		"s3://id:password@backups/x":  "without credentials or a port",
		"s3://127.0.0.1:9000/backups": "without credentials or a port",
		"s3://backups/a/../b":         `"a/../b" is an invalid folder name`,
		"s3://backups/a//b":           `"a//b" is an invalid folder name`,
		"s3://backups/\xff":           "is an invalid folder name",
	} {
		_, err := Open(name)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "password")
	}
	b, err := Open("s3://backups/a b/ü/")
	require.NoError(t, err)
	require.Equal(t, "a b/ü/", b.prefix)
	for _, server := range []string{"127.0.0.1:9000", "ftp://x", "http://id:password@127.0.0.1", "http://127.0.0.1/path", "http://"} {
		t.Setenv("AWS_ENDPOINT_URL", server)
		_, err := Open("s3://backups")
		require.ErrorContains(t, err, "AWS_ENDPOINT_URL is not the address of a server")
		require.NotContains(t, err.Error(), "password")
	}
}

// TestServerThatIsGone: the error names the server, and neither file nor key.
func TestServerThatIsGone(t *testing.T) {
	s3test.Isolate(t)
	gone := testport.Reserve(t)
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://"+gone)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "password")
	b, err := Open("s3://backups")
	require.NoError(t, err)
	_, err = b.List(t.Context(), "")
	require.EqualError(t, err, "the server "+gone+" does not answer: dial tcp "+gone+": connect: connection refused")
}
