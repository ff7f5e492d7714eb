// Package postgres runs PostgreSQL for benchmarks: a primary and two standbys on loopback, with quorum commit. It uses only
// PostgreSQL's own programs, so it needs no driver. Start reading at Start.
package postgres

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/retry"
)

// Settings are the settings of all three servers that concern durability or speed.
var Settings = []string{
	// As in Locus, a commit is acknowledged when two of the three servers have synced it.
	"fsync=on", "synchronous_commit=on", "full_page_writes=on", "synchronous_standby_names=ANY 1 (standby1, standby2)",
	// The data fits in the buffers, and checkpoints, after which whole pages are logged, are rare.
	"shared_buffers=1GB", "wal_buffers=64MB", "min_wal_size=1GB", "max_wal_size=8GB", "checkpoint_timeout=30min",
	// Short statements are planned once, for data in memory.
	"plan_cache_mode=force_generic_plan", "random_page_cost=1.1", "jit=off", "max_parallel_workers_per_gather=0",
	"hot_standby=off", "max_connections=512",
}

// MaxConnections is the largest pool that the primary accepts.
const MaxConnections = 500

// startWithin bounds the start of the servers. It takes far less, even on a busy machine.
const startWithin = 3 * time.Minute

// Find returns the directory with PostgreSQL's programs: that of the postgres in PATH, or else the newest one of
// Debian's packages. It returns "" if there is none.
func Find() string {
	found, _ := filepath.Glob("/usr/lib/postgresql/[1-9][0-9]/bin/postgres") // the pattern is valid
	if path, err := exec.LookPath("postgres"); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil { // the other programs are beside the file itself
			found = append(found, path)
		}
	}
	if len(found) == 0 {
		return ""
	}
	return filepath.Dir(found[len(found)-1])
}

// Servers is a primary and two standbys.
type Servers struct {
	Version string
	// URL leads to the primary, through its front. It names a file with the password.
	URL string
	// PIDs are the main processes. Their children do the work (see child.FamilyCPU).
	PIDs []int

	procs    []*child.Process
	group    *children.Group
	bin, dir string
	user     *child.User
}

// Start starts the servers from the programs in bin, and waits until both standbys count for the quorum. Clients and
// standbys reach the primary at the address that front returns for it. The caller must call Stop before it closes the group,
// unless Start fails.
func Start(ctx context.Context, g *children.Group, bin string, front func(string) (string, error)) (*Servers, error) {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	s := &Servers{group: g, bin: bin, dir: filepath.Join(g.Dir(), "postgres")}
	if err := s.start(ctx, front); err != nil {
		s.Stop()
		if s.user != nil && ctx.Err() == nil {
			err = fmt.Errorf("%w (PostgreSQL runs as the user nobody, who needs access to %s and %s)", err, bin, s.dir)
		}
		return nil, err
	}
	return s, nil
}

func (s *Servers) start(ctx context.Context, front func(string) (string, error)) error {
	if _, err := exec.LookPath(filepath.Join(s.bin, "psql")); err != nil { // await would take this for a slow start
		return err
	}
	addrs, err := child.FreeAddresses(3)
	if err != nil {
		return err
	}
	primary, err := front(addrs[0])
	if err != nil {
		return err
	}
	if err := s.prepare(); err != nil {
		return err
	}
	s.URL = s.urlOf(primary)
	_, err = s.run(ctx, "initdb", "--pgdata=primary", "--username=bench", "--pwfile=password", "--auth=scram-sha-256",
		"--locale=C", "--encoding=UTF8", "--no-sync")
	if err != nil {
		return err
	}
	if err := s.launch("primary", addrs[0]); err != nil {
		return err
	}
	direct := s.urlOf(addrs[0])
	if s.Version, err = s.await(ctx, direct, "SELECT current_setting('server_version')"); err != nil {
		return err
	}
	for i, addr := range addrs[1:] {
		name := fmt.Sprint("standby", i+1)
		_, err := s.run(ctx, "pg_basebackup", "--dbname="+direct, "--pgdata="+name, "--checkpoint=fast", "--wal-method=fetch", "--no-sync")
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(s.dir, name, "standby.signal"), nil, 0o600); err != nil {
			return err
		}
		if err := s.give(filepath.Join(name, "standby.signal")); err != nil {
			return err
		}
		if err := s.launch(name, addr, "primary_conninfo="+s.URL); err != nil {
			return err
		}
	}
	_, err = s.await(ctx, direct, "SELECT 1 FROM pg_stat_replication WHERE sync_state = 'quorum' HAVING count(*) = 2")
	return err
}

// prepare creates the directory and a password. Without a password, any local user could run programs as the servers' user.
// PostgreSQL refuses to run as root, so it then runs as nobody.
func (s *Servers) prepare() (err error) {
	if os.Geteuid() == 0 {
		s.user = child.Nobody()
		err = os.Chmod(s.group.Dir(), 0o711)
	}
	password := rand.Text()
	return cmp.Or(err, os.Mkdir(s.dir, 0o700),
		os.WriteFile(filepath.Join(s.dir, "password"), []byte(password+"\n"), 0o600),
		os.WriteFile(filepath.Join(s.dir, "passfile"), []byte("*:*:*:*:"+password+"\n"), 0o600),
		s.give("password"), s.give("passfile"), s.give("."))
}

// give makes the servers' user the owner of a file in the directory.
func (s *Servers) give(name string) error {
	if s.user == nil {
		return nil
	}
	return os.Lchown(filepath.Join(s.dir, name), int(s.user.UID), int(s.user.GID))
}

func (s *Servers) urlOf(addr string) string {
	passfile := strings.ReplaceAll(url.QueryEscape(filepath.Join(s.dir, "passfile")), "+", "%20") // libpq does not decode "+"
	return "postgres://bench@" + addr + "/postgres?sslmode=disable&passfile=" + passfile
}

// spec returns a command line of one of PostgreSQL's programs. It gets none of the caller's variables, such as PGHOSTADDR.
func (s *Servers) spec(name, program string, args ...string) children.Spec {
	return children.Spec{Name: name, Path: filepath.Join(s.bin, program), Args: args, Dir: s.dir, Env: []string{"LC_ALL=C"}, User: s.user}
}

func (s *Servers) run(ctx context.Context, program string, args ...string) (string, error) {
	out, err := s.group.Run(ctx, s.spec(program, program, args...), io.Discard)
	return strings.TrimSpace(string(out)), err
}

// launch starts a server. A standby reports its cluster_name to the primary.
func (s *Servers) launch(name, addr string, more ...string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	args := []string{"-D", name, "-h", host, "-p", port}
	for _, setting := range slices.Concat(Settings, more, []string{"cluster_name=" + name, "unix_socket_directories=", "wal_keep_size=1GB"}) {
		args = append(args, "-c", setting)
	}
	proc, err := s.group.Launch(s.spec("postgres-"+name, "postgres", args...))
	if err == nil {
		s.procs, s.PIDs = append(s.procs, proc), append(s.PIDs, proc.PID())
	}
	return err
}

// await repeats a query until it returns a row.
func (s *Servers) await(ctx context.Context, url, query string) (string, error) {
	for {
		row, err := s.run(ctx, "psql", "--no-psqlrc", "--no-password", "--tuples-only", "--no-align", "--dbname="+url, "--command="+query)
		if err == nil && row != "" {
			return row, nil
		}
		if ended := cmp.Or(s.Running(), retry.Sleep(ctx, 100*time.Millisecond)); ended != nil {
			return "", fmt.Errorf("waiting for PostgreSQL: %w", errors.Join(ended, err))
		}
	}
}

// Running returns an error if a server has ended.
func (s *Servers) Running() error {
	for _, proc := range s.procs {
		if !proc.Running() {
			return fmt.Errorf("%s has ended: %s", proc.Name(), proc.LastLogLine())
		}
	}
	return nil
}

// Stop shuts the servers down without a checkpoint. Unlike a killed server, each first ends its child processes and removes
// its shared memory. It kills children that take more than five seconds.
func (s *Servers) Stop() {
	for _, proc := range s.procs {
		if proc.Signal(syscall.SIGQUIT) == nil {
			<-proc.Exited()
		}
	}
}
