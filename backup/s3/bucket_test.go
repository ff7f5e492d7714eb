package s3

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup/s3/s3test"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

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
	gone := testflag.ReservePort(t)
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://"+gone)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "password")
	b, err := Open("s3://backups")
	require.NoError(t, err)
	_, err = b.List(t.Context(), "")
	require.EqualError(t, err, "the server "+gone+" does not answer: dial tcp "+gone+": connect: connection refused")
}
