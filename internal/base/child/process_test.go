//go:build unix

package child

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// asChild makes the test binary behave as a child.
const asChild = "LOCUS_TEST_AS_CHILD"

func TestMain(m *testing.M) {
	switch os.Getenv(asChild) {
	case "":
		os.Exit(m.Run())
	case "end":
	case "serve":
		fmt.Println(`{"pid":` + strconv.Itoa(os.Getpid()) + `}`)
		select {}
	case "fail":
		fmt.Fprintln(os.Stderr, "first\nthe disk is full")
		os.Exit(3)
	case "silent":
		fmt.Println("still thinking")
		select {}
	case "mute":
		select {}
	case "parent": // starts a server, says its number, and is killed then
		os.Setenv(asChild, "serve")
		var ready struct{ PID int }
		s := Spec{Name: "server", Path: os.Args[0], Log: os.DevNull, Outlives: os.Getenv("OUTLIVES") != ""}
		p, err := s.Server()
		if err == nil {
			err = p.Ready(context.Background(), &ready)
		}
		if err != nil {
			panic(err)
		}
		fmt.Println(ready.PID)
		select {}
	}
}

func spec(t *testing.T, as string) Spec {
	t.Setenv(asChild, as)
	return Spec{Name: as, Path: os.Args[0], Log: filepath.Join(t.TempDir(), "log")}
}

// server starts a server that the test's end kills.
func server(t *testing.T, as string) *Process {
	t.Helper()
	p, err := spec(t, as).Server()
	require.NoError(t, err)
	t.Cleanup(p.Kill)
	return p
}

func TestServer(t *testing.T) {
	var ready struct{ PID int }
	p := server(t, "serve")
	require.NoError(t, p.Ready(t.Context(), &ready))
	require.Equal(t, p.PID(), ready.PID)
	require.Equal(t, "serve", p.Name())
	require.True(t, p.Running())
	p.Kill()
	p.Kill()
	require.False(t, p.Running())
	require.Error(t, p.Status())
	require.Equal(t, -1, p.ExitCode())
	require.NoError(t, p.Signal(syscall.SIGTERM), "it has ended")

	var none *Process
	require.False(t, none.Running())
	require.Zero(t, none.PID())
	none.Kill()
}

func TestServerThatDoesNotStart(t *testing.T) {
	p := server(t, "fail")
	require.EqualError(t, p.Ready(t.Context(), new(any)), "fail did not start: the disk is full")
	require.Equal(t, 3, p.ExitCode())

	p = server(t, "silent")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, p.Ready(ctx, new(any)), context.Canceled)
	require.True(t, p.Running())

	p = server(t, "end") // with status 0, without a word
	require.Error(t, p.Ready(t.Context(), new(any)))

	_, err := Spec{Name: "nothing", Path: "/nonexistent", Log: filepath.Join(t.TempDir(), "log")}.Server()
	require.ErrorContains(t, err, "starting nothing")
	_, err = Spec{Name: "nothing", Path: os.Args[0], Log: t.TempDir()}.Server()
	require.ErrorContains(t, err, "log of nothing")
}

// TestServerIsLate: the error has what the server said last, and the server goes on.
func TestServerIsLate(t *testing.T) {
	s := spec(t, "mute")
	require.NoError(t, os.WriteFile(s.Log, []byte("waiting for the others\n"), 0o600))
	p, err := s.Server()
	require.NoError(t, err)
	defer p.Kill()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	err = p.Ready(ctx, new(any))
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "mute is not ready")
	require.ErrorContains(t, err, "waiting for the others")
}

func TestSilentServer(t *testing.T) {
	p, err := spec(t, "silent").Silent()
	require.NoError(t, err)
	defer p.Kill()
	require.Eventually(t, func() bool { return p.LastLogLine() == "still thinking" }, 20*time.Second, 10*time.Millisecond)
	require.True(t, p.Running())
}

func TestLastLines(t *testing.T) {
	require.Equal(t, "it left no log", LastLines(filepath.Join(t.TempDir(), "none"), 1))
	require.Equal(t, "its log is empty", Tail(" \n\n", 3))
	require.Equal(t, "b\nc", Tail("a\nb\nc\n", 2))
	require.Equal(t, "a", Tail("a", 2))
}

// gone says whether a process is no more, or only a zombie.
func gone(pid int) bool {
	if syscall.Kill(pid, 0) != nil {
		return true
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && bytes.Contains(stat, []byte(") Z "))
}

// TestParentKilled: the kernel ends the children of a parent that could not, but for those that are to outlive it.
func TestParentKilled(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("this system has no parent-death signal")
	}
	for _, outlives := range []string{"", "yes"} {
		s := spec(t, "parent")
		t.Setenv("OUTLIVES", outlives)
		cmd := exec.Command(s.Path)
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		var pid int
		_, err = fmt.Fscan(out, &pid)
		require.NoError(t, err)
		require.NoError(t, cmd.Process.Kill())
		require.Error(t, cmd.Wait())
		if outlives != "" {
			require.False(t, gone(pid))
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		}
		require.Eventually(t, func() bool { return gone(pid) }, time.Minute, time.Millisecond)
	}
}

func TestFreeAddress(t *testing.T) {
	seen := make(map[string]bool)
	for range 6 {
		a, err := FreeAddress("127.0.0.1")
		require.NoError(t, err)
		seen[a] = true
	}
	require.Len(t, seen, 6)
	for a := range seen {
		_, text, err := net.SplitHostPort(a)
		require.NoError(t, err)
		port, err := strconv.Atoi(text)
		require.NoError(t, err)
		if runtime.GOOS == "linux" {
			_, err = own(port)
			require.Error(t, err, "another process could get port %d", port)
		}
	}
	_, err := FreeAddress("192.0.2.1")
	require.ErrorContains(t, err, "no free port of 192.0.2.1")
}

// TestFreeAddressWhileProcessesStart: a child has copies of all files between its creation and its program's begin, so
// a port that was tried at that moment would still be taken when the caller listens on it.
func TestFreeAddressWhileProcessesStart(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for ctx.Err() == nil {
				_ = exec.CommandContext(ctx, os.Args[0], "-test.run=^$").Run()
			}
		})
	}
	for range 300 {
		a, err := FreeAddress("127.0.0.1")
		require.NoError(t, err)
		l, err := net.Listen("tcp", a)
		require.NoError(t, err)
		require.NoError(t, l.Close())
	}
	cancel()
	wg.Wait()
}
