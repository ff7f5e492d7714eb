package children

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/child"
)

// Spec says what to run.
type Spec struct {
	Name string // used in errors, and for the log's file name
	Path string
	Args []string
	Dir  string      // working directory; empty: the group's
	Env  []string    // nil: that of this process
	User *child.User // nil: that of this process
}

// Group owns processes and a directory. Its methods are safe for concurrent use.
type Group struct {
	dir string

	mu struct {
		sync.Mutex
		closed  bool
		running map[*child.Process]struct{}
	}
}

// NewGroup creates a group with a new directory in parent (empty: the system's directory for temporary files).
func NewGroup(parent, pattern string) (*Group, error) {
	dir, err := os.MkdirTemp(parent, pattern)
	if err != nil {
		return nil, err
	}
	g := &Group{dir: dir}
	g.mu.running = make(map[*child.Process]struct{})
	return g, nil
}

// Dir returns the group's directory.
func (g *Group) Dir() string { return g.dir }

// Close kills all processes, waits until they have ended, and removes the directory. After that, nothing can be
// started.
func (g *Group) Close() error {
	g.mu.Lock()
	if g.mu.closed {
		g.mu.Unlock()
		return nil
	}
	g.mu.closed = true
	all := slices.Collect(maps.Keys(g.mu.running))
	g.mu.Unlock()
	for _, p := range all {
		p.Kill()
	}
	if err := os.RemoveAll(g.dir); err != nil {
		return fmt.Errorf("removing the directory %s: %w", g.dir, err)
	}
	return nil
}

// launch starts a child. It holds the group's lock, so that Close sees the process either completely or not at all.
func (g *Group) launch(s Spec, start func(child.Spec) (*child.Process, error)) (*child.Process, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.closed {
		return nil, errors.New("the group is closed")
	}
	s.Dir = cmp.Or(s.Dir, g.dir)
	p, err := start(child.Spec{
		Name: s.Name, Path: s.Path, Args: s.Args, Dir: s.Dir, Env: s.Env, User: s.User, Log: filepath.Join(g.dir, s.Name+".log"),
	})
	if err != nil {
		return nil, err
	}
	g.mu.running[p] = struct{}{}
	go func() {
		<-p.Exited()
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.mu.running, p)
	}()
	return p, nil
}

// Start starts a server and waits until it has written a JSON value, which is decoded into ready.
func (g *Group) Start(ctx context.Context, s Spec, ready any) (*child.Process, error) {
	p, err := g.launch(s, child.Spec.Server)
	if err != nil {
		return nil, err
	}
	return p, p.Ready(ctx, ready)
}

// Launch starts a server that prints no ready message. Its output goes to its log. The caller must find out whether it
// serves.
func (g *Group) Launch(s Spec) (*child.Process, error) { return g.launch(s, child.Spec.Silent) }

// Attach starts a program that reads its standard input from in and writes its standard output to out. Its standard
// error goes to its log. The caller closes its own copies of the files.
func (g *Group) Attach(s Spec, in, out *os.File) (*child.Process, error) {
	return g.launch(s, func(s child.Spec) (*child.Process, error) {
		log, err := os.Create(s.Log)
		if err != nil {
			return nil, err
		}
		defer log.Close()
		cmd := exec.Command(s.Path, s.Args...)
		cmd.Stdin = in
		cmd.Stdout = out
		cmd.Stderr = log
		cmd.Dir = s.Dir
		cmd.Env = s.Env
		return s.Start(cmd)
	})
}

// interruptedWithin is how long an interrupted program may clean up before it is killed.
const interruptedWithin = 3 * time.Second

// Run runs a program to its end and returns its standard output. It copies the standard error to errs, and includes its
// last line in an error. If ctx ended the program, the error is that of ctx.
func (g *Group) Run(ctx context.Context, s Spec, errs io.Writer) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var out, said bytes.Buffer
	p, err := g.launch(s, func(s child.Spec) (*child.Process, error) {
		cmd := exec.Command(s.Path, s.Args...)
		cmd.Stdout = &out
		cmd.Stderr = io.MultiWriter(&said, errs)
		cmd.Dir = s.Dir
		cmd.Env = s.Env
		return s.Start(cmd)
	})
	if err != nil {
		return nil, err
	}
	select {
	case <-p.Exited():
	case <-ctx.Done():
		interrupt(p)
		return nil, ctx.Err()
	}
	if err := p.Status(); err != nil {
		return nil, fmt.Errorf("%s: %w: %s", s.Name, err, child.Tail(said.String(), 1))
	}
	return out.Bytes(), nil
}

func interrupt(p *child.Process) {
	_ = p.Signal(os.Interrupt) // if signals are not supported, the kill follows
	select {
	case <-p.Exited():
	case <-time.After(interruptedWithin):
		p.Kill()
	}
}
