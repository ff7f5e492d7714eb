package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd/follower"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

func TestWrongUseOfFeeds(t *testing.T) {
	for line, want := range map[string]string{
		"watch a b":                         "locus watch takes at most 1 argument, not 2: locus watch [KEY]",
		"watch a --prefix b":                "a key cannot be combined with --prefix, --start or --end",
		"watch --from yesterday":            `--from "yesterday" is not a timestamp`,
		"watch --from 2999-01-01T00:00:00Z": "is in the future",
		"watch --position=":                 "--position is empty",
		"watch --position .":                "not a valid position file",
		"watch --position /nonexistent/p":   "/nonexistent: no such file or directory",
		"watch --where=":                    "--where is empty",
		"watch --hold 2h":                   "--hold 2h0m0s is not between 0 and 1h",
		"watch --resolved 1ms":              "--resolved 1ms is less than 100ms",
		"sink webhook a":                    "needs --url, or LOCUS_WEBHOOK_URL",
		"sink webhook a --url 127.0.0.1:1":  "the URL must begin with https:// or http://",
		"sink webhook a --url http://127.0.0.1:1 --header token": `--header: a header is written as "Name: value"`,
		"sink webhook a --url http://127.0.0.1:1 --takeover 1ms": "must be from 1s to 10m",
	} {
		locus(t, nil, strings.Fields(line)...).fails(t, want)
	}
}

// following is a command whose output is read line by line while it runs.
type following struct {
	out, errs *bufio.Reader
	wait      func() (status int)
}

// background starts a command in this process, and returns when its error stream has had a line with the text.
func background(t *testing.T, env map[string]string, await string, args ...string) *following {
	t.Helper()
	ctx, cancel := context.WithTimeout(simnet.Context(t), time.Minute)
	out, stdout := bufferedPipe(t)
	errs, stderr := bufferedPipe(t)
	status := make(chan int, 1)
	go func() {
		defer stdout.Close()
		defer stderr.Close()
		status <- commands.Run(ctx, args, cli.Streams{Out: stdout, Err: stderr, Getenv: func(name string) string { return env[name] }})
	}()
	p := &following{out: out, errs: errs, wait: sync.OnceValue(func() int { return <-status })}
	t.Cleanup(func() {
		cancel()
		p.wait()
	})
	p.says(t, await)
	return p
}

// bufferedPipe returns a pipe that, unlike io.Pipe, takes output that nobody reads, and unlike os.Pipe works in fake time.
func bufferedPipe(t *testing.T) (*bufio.Reader, io.WriteCloser) {
	l := simnet.Listen(t)
	w, err := simnet.Dial(t)(t.Context(), l.Addr().String())
	require.NoError(t, err)
	r, err := l.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _ = r.Close() })
	return bufio.NewReader(r), w
}

// running is a command that is followed as a process, so that it can get signals.
type running struct {
	*exec.Cmd
	following
	stdout io.Closer
}

// startCommand starts a process, and returns when its error stream has had a line with the text.
func startCommand(t *testing.T, env map[string]string, await string, args ...string) *running {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	p := &running{Cmd: exec.CommandContext(ctx, os.Args[0], args...)}
	p.Env = append(os.Environ(), asLocus+"=1")
	for name, value := range env {
		p.Env = append(p.Env, name+"="+value)
	}
	out, err := p.StdoutPipe()
	require.NoError(t, err)
	errs, err := p.StderrPipe()
	require.NoError(t, err)
	p.stdout = out
	p.out = bufio.NewReader(out)
	p.errs = bufio.NewReader(errs)
	p.wait = func() int {
		_ = p.Wait()
		return shellStatus(p.ProcessState)
	}
	require.NoError(t, p.Start())
	t.Cleanup(func() {
		cancel()
		_ = p.Wait()
	})
	p.says(t, await)
	return p
}

// says reads the error stream up to a line with the text, and returns what it has read.
func (p *following) says(t *testing.T, text string) (all string) {
	t.Helper()
	for !strings.Contains(all, text) {
		line, err := p.errs.ReadString('\n')
		all += line
		require.NoError(t, err, "waiting for %q after %q", text, all)
	}
	return all
}

func (p *following) line(t *testing.T) string {
	t.Helper()
	line, err := p.out.ReadString('\n')
	require.NoError(t, err)
	return line
}

// ends returns the exit status and the rest of the error stream.
func (p *following) ends() (status int, errs string) {
	rest, _ := io.ReadAll(p.errs)
	return p.wait(), string(rest)
}

var timestampField = regexp.MustCompile(`,"timestamp":"\d{13}\.\d{5}"`)

func withoutTimestamps(lines string) string { return timestampField.ReplaceAllString(lines, "") }

// watch runs a watch that ends by itself, and returns its lines without their timestamps.
func watch(t *testing.T, env map[string]string, args ...string) string {
	t.Helper()
	a := locus(t, env, append([]string{"watch"}, args...)...)
	require.Zero(t, a.code, a.err)
	return withoutTimestamps(a.out)
}

func TestWatch(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		put := func(t *testing.T, args ...string) { locus(t, env, append([]string{"put"}, args...)...).is(t, "") }

		simnet.Step(t, "an expired record is a delete with its expiry time", func(t *testing.T) {
			p := background(t, env, "watching keyspace default", "watch", "brief", "--previous")
			put(t, "brief", "v", "--ttl", "100ms")
			require.Contains(t, p.line(t), `"kind":"put"`)
			require.Regexp(t, `^{"kind":"delete","key":"brief","previous":"v","expires":"20.*Z"}`, withoutTimestamps(p.line(t)))
		})

		simnet.Step(t, "lines come at once, and outlast --timeout", func(t *testing.T) {
			p := background(t, env, "watching keyspace default", "watch", "--prefix", "a/", "--previous", "--resolved", "100ms", "--timeout", "10")
			next := func() (line string) {
				for line = p.line(t); strings.Contains(line, `"resolved"`); {
					line = p.line(t)
				}
				return withoutTimestamps(line)
			}
			for began := time.Now(); time.Since(began) < 10200*time.Millisecond; {
				require.Equal(t, `{"kind":"resolved"}`+"\n", withoutTimestamps(p.line(t)))
			}
			put(t, "a/1", "")
			require.Equal(t, `{"kind":"put","key":"a/1","value":""}`+"\n", next())
			put(t, "b", "outside")
			put(t, "a/1", "\xff", "--ttl", "1h")
			require.Regexp(t, `^{"kind":"put","key":"a/1","value_base64":"/w==","previous":"","expires":"20.*Z"}`, next())
			locus(t, env, "delete", "a/1").is(t, "")
			require.Equal(t, `{"kind":"delete","key":"a/1","previous_base64":"/w=="}`+"\n", next())
		})

		simnet.Step(t, "records are written as by scan", func(t *testing.T) {
			put(t, "--hex", "652fff09", `{"é":"a"}`, "--ttl", "1h")
			scanned := locus(t, env, "scan", "-o", "json", "--prefix", "e/").out
			a := locus(t, env, "watch", "--prefix", "e/", "--existing", "--limit", "1")
			require.JSONEq(t, `{"kind":"put",`+scanned[1:], a.out)
			require.Contains(t, watch(t, env, "--hex", "652fff09", "--existing", "--limit", "1"), `"key":"652fff09","key_base64":"ZS//CQ=="`)
		})

		simnet.Step(t, "one key, from the past", func(t *testing.T) {
			require.Zero(t, locus(t, env, "keyspace", "create", "hashed", "--partition", "hash").code)
			for _, ks := range []string{"default", "hashed"} {
				var first struct{ Timestamp string }
				require.NoError(t, json.Unmarshal([]byte(locus(t, env, "put", "-k", ks, "k", "1", "-o", "json").out), &first))
				put(t, "-k", ks, "k2", "longer")
				put(t, "-k", ks, "k", "2")
				require.Equal(t, `{"kind":"put","key":"k","value":"2"}`+"\n", watch(t, env, "-k", ks, "k", "--from", first.Timestamp, "--limit", "1"))
				ts, _ := hlc.Parse(first.Timestamp)
				at := ts.Time().Format(time.RFC3339Nano)
				require.Equal(t, `{"kind":"put","key":"k","value":"1"}`+"\n", watch(t, env, "-k", ks, "k", "--from", at, "--limit", "1"))
			}
		})

		simnet.Step(t, "a position stays young without lines", func(t *testing.T) {
			db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{env["LOCUS_ADDR"]}})
			require.NoError(t, err)
			defer db.Close()
			name := filepath.Join(t.TempDir(), "position")
			file, err := follower.Open(name)
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ks := db.Keyspace("default")
			done := make(chan error)
			young := time.Now().Add(300 * time.Millisecond)
			go func() {
				done <- follower.Run(ctx, ks, ks.All(), closedPipe{}, follower.Options{File: file, Refresh: 100 * time.Millisecond, Begun: func() {}})
			}()
			require.Eventually(t, func() bool {
				position, _ := os.ReadFile(name)
				return client.Position(position).Timestamp().Time().After(young)
			}, 20*time.Second, 100*time.Millisecond)
			cancel()
			require.NoError(t, <-done)
		})
	})
}

// TestWatchPosition: a watch goes on behind the last line that it has written, however its process has ended.
func TestWatchPosition(t *testing.T) {
	t.Parallel()
	env := node(t)
	file := filepath.Join(t.TempDir(), "position")
	args := []string{"--prefix", "p/", "--where", "n > 0", "--position", file}
	line := func(i int) string { return fmt.Sprintf(`{"kind":"put","key":"p/%d","value":"{\"n\":%d}"}`+"\n", i, i) }
	write := func(i int) { locus(t, env, "put", fmt.Sprint("p/", i), fmt.Sprintf(`{"n":%d}`, i)).is(t, "") }
	p := startCommand(t, env, "watching", append([]string{"watch"}, args...)...)
	require.NoError(t, p.Process.Kill())
	p.ends()
	for i := range 4 {
		write(i)
	}
	require.Equal(t, line(1), watch(t, env, append(args, "--limit", "1")...), "the beginning was saved before it was announced")
	p = startCommand(t, env, "from the position in "+file, append([]string{"watch"}, args...)...)
	require.Equal(t, line(2)+line(3), withoutTimestamps(p.line(t)+p.line(t)))
	require.NoError(t, p.Process.Signal(syscall.SIGINT))
	status, errs := p.ends()
	require.Zero(t, status, errs)

	p = startCommand(t, env, "watching", append([]string{"watch"}, args...)...)
	require.NoError(t, p.stdout.Close())
	write(4)
	status, errs = p.ends()
	require.Equal(t, 128+int(syscall.SIGPIPE), status)
	require.Empty(t, errs)
	var closed strings.Builder // as at the prompt, where a closed pipe is an error and no signal
	require.NotZero(t, commands.Run(simnet.Context(t), append([]string{"watch"}, args...), cli.Streams{
		Out: closedPipe{}, Err: &closed, Getenv: func(name string) string { return env[name] },
	}))
	write(5)
	require.Equal(t, line(4), watch(t, env, append(args, "--limit", "1")...), "a line that was not written comes again")

	locus(t, env, "watch", "--position", file).fails(t, "the position belongs to a watch on different keys; specify this watch's position file, or remove")
	a := locus(t, env, "watch", "--prefix", "p/", "--position", file, "--where", "n >")
	a.fails(t, "where")
	require.NotContains(t, a.err, "remove")
	for content, want := range map[string]string{"": "the file is empty", "some notes": "damaged"} {
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		a := locus(t, env, "watch", "--position", file)
		a.fails(t, want)
		require.Contains(t, a.err, "remove the file to start over")
		kept, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, content, string(kept))
	}
}

// The test follows the advice of each message.
func TestFeedsOfAReplacedKeyspace(t *testing.T) {
	t.Parallel()
	d := operator{t, node(t)}
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer receiver.Close()
	d.ok("keyspace", "create", "big")
	d.ok("keyspace", "create", "restored-big")
	sink := []string{"sink", "webhook", "crm", "-k", "big", "--url", receiver.URL, "--takeover", "2s"}
	feeds := []*following{background(t, d.env, "is sending", sink...), background(t, d.env, "watching", "watch", "-k", "big")}
	d.ok("keyspace", "rename", "restored-big", "big", "--replace")
	for _, p := range feeds {
		status, errs := p.ends()
		require.Equal(t, 1, status)
		require.Contains(t, errs, `keyspace "big" was replaced`)
	}
	d.shows("keyspace was replaced: crm", "status")
	locus(t, d.env, "job", "resume", "crm", "--existing").fails(t, "restart the sink's process")

	p := background(t, d.env, `is paused until "locus job resume crm --existing" (all records but no deletes`, sink...)
	locus(t, d.env, "job", "resume", "crm").fails(t, "resume it with --existing")
	d.ok("job", "resume", "crm", "--existing")
	p.says(t, "is sending")
	require.NotContains(t, d.ok("status"), "crm")

	d.ok("keyspace", "drop", "big")
	p.says(t, `keyspace "big" does not exist`)
}

type closedPipe struct{}

func (closedPipe) Write([]byte) (int, error) { return 0, syscall.EPIPE }
