// Package s3test runs a server of the protocol of S3 for tests: rclone 1.65 or newer, if it is installed. It
// listens on loopback only, and ends with the test.
package s3test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/backup/s3/internal/egress"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// The credentials of the server's only user.
const (
	AccessKey = "a-test-key"
	SecretKey = "a-test-secret"
)

// patience is how long a server may take to start on a slow machine. It costs time only if a test fails.
const patience = 2 * time.Minute

// Isolate hides the machine's AWS variables and files from a test, which therefore can't be parallel. It also confines package
// s3 to loopback addresses for the rest of the process.
func Isolate(t *testing.T) {
	egress.Confine()
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
}

// Start starts a server, and sets the environment variables with its address and credentials, so the test can't be
// parallel. It returns the directory where the server keeps each bucket as a folder. Without the program the test is
// skipped.
func Start(t *testing.T) (dir string) {
	t.Helper()
	Isolate(t)
	program := testflag.Program(t, "rclone")
	address, err := child.FreeAddress("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	own := t.TempDir()
	server, err := child.Spec{
		Name: "the S3 server", Path: program, Dir: own, Log: filepath.Join(own, "log"),
		Args: []string{
			"serve", "s3", "--addr", address, "--auth-key", AccessKey + "," + SecretKey, "--config", filepath.Join(own, "rclone.conf"),
			"--cache-dir", own, "--no-cleanup", dir,
		},
	}.Silent()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Kill)
	await(t, server, "http://"+address)
	t.Setenv("AWS_ENDPOINT_URL", "http://"+address)
	t.Setenv("AWS_REGION", "us-east-1")
	t.Setenv("AWS_ACCESS_KEY_ID", AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", SecretKey)
	return dir
}

// await waits until the server answers.
func await(t *testing.T, server *child.Process, url string) {
	t.Helper()
	late, again := time.After(patience), time.NewTicker(20*time.Millisecond)
	defer again.Stop()
	for {
		if answer, err := http.Get(url); err == nil {
			_ = answer.Body.Close()
			return
		}
		select {
		case <-again.C:
		case <-server.Exited():
			t.Fatalf("the S3 server exited: %s", server.LastLogLine())
		case <-late:
			t.Fatalf("the S3 server does not answer after %s: %s", patience, server.LastLogLine())
		}
	}
}
