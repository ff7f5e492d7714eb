package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/locuskv/locus/bench/load"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := command(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, strings.ReplaceAll(err.Error(), "\n", "; "))
		os.Exit(1)
	}
}

func command(ctx context.Context, args []string) error {
	commands := map[string]func(context.Context, []string) error{"serve": serve, "load": fill, "run": run, "watch": watch, "tpcc": runTPCC, "lock": runLock, "tables": runTables}
	if len(args) == 0 || commands[args[0]] == nil {
		return errors.New("usage: peers serve|load|run|watch|tpcc|lock|tables FLAGS; it is run by \"locus bench\"")
	}
	return commands[args[0]](ctx, args[1:])
}

// connection configures the connections to etcd.
type connection struct {
	addrs   string
	servers string
	conns   int
	timeout time.Duration
}

// Which servers get the requests.
const (
	onlyLeader = "leader"
	allServers = "all"
)

func (c *connection) flags(f *flag.FlagSet) {
	f.StringVar(&c.addrs, "addr", "127.0.0.1:2379", "etcd's servers, HOST:PORT,...")
	f.StringVar(&c.servers, "servers", onlyLeader, "which of them are asked: leader, or all in turn")
	f.IntVar(&c.conns, "conns", defaultConns, "connections to each server")
	f.DurationVar(&c.timeout, "timeout", 30*time.Second, "end an operation after this long")
}

// open connects to etcd. Sending requests only to the leader was faster than to all servers in turn, which forward them
// to the leader. Locus's client also sends requests to the leader.
func (c *connection) open(ctx context.Context) (*target, error) {
	addrs := strings.Split(c.addrs, ",")
	switch c.servers {
	case onlyLeader:
		leader, err := leaderOf(ctx, addrs, c.timeout)
		if err != nil {
			return nil, err
		}
		addrs = []string{leader}
	case allServers:
	default:
		return nil, fmt.Errorf("--servers %q is neither %s nor %s", c.servers, onlyLeader, allServers)
	}
	return openTarget(addrs, c.conns, c.timeout)
}

// peer is a store that the commands load and run work on.
type peer interface {
	load.Transactor
	fill(ctx context.Context, o load.Options, wrote func(int)) error
	describe() (name, acknowledged string)
	close() error
}

// peerConnection configures the connections to etcd or, if it has a URL, to PostgreSQL.
type peerConnection struct {
	connection
	postgres string
}

func (c *peerConnection) flags(f *flag.FlagSet) {
	c.connection.flags(f)
	f.StringVar(&c.postgres, "postgres", "", "URL of PostgreSQL's primary, which is then used instead of etcd")
}

func (c *peerConnection) open(ctx context.Context) (peer, error) {
	if c.postgres == "" {
		return c.connection.open(ctx)
	}
	pool, err := openPool(ctx, c.postgres, c.conns)
	return &postgresTarget{pool, c.timeout}, err
}

func run(ctx context.Context, args []string) (err error) {
	var c peerConnection
	o := load.Defaults()
	f := flag.NewFlagSet("peers run", flag.ContinueOnError)
	o.Flags(f)
	c.flags(f)
	live := f.Bool("live", false, "print the progress each second, on standard error")
	if err := f.Parse(args); err != nil {
		return err
	}
	t, err := c.open(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	var progress func(load.Second)
	if *live {
		progress = func(s load.Second) { fmt.Fprintln(os.Stderr, s) }
	}
	report, err := load.Run(ctx, t, o, progress)
	if err != nil {
		return err
	}
	report.Target, report.Durability = t.describe()
	return json.NewEncoder(os.Stdout).Encode(report)
}

// fill writes the keys and prints the report as one line of JSON.
func fill(ctx context.Context, args []string) (err error) {
	var c peerConnection
	o := load.Defaults()
	f := flag.NewFlagSet("peers load", flag.ContinueOnError)
	o.DataFlags(f)
	c.flags(f)
	live := f.Bool("live", false, "print the number of written keys each second, on standard error")
	if err := f.Parse(args); err != nil {
		return err
	}
	if err := o.ValidateData(); err != nil {
		return err
	}
	t, err := c.open(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	begun := time.Now()
	progress := newCounter(*live, o.Keys)
	defer progress.stop()
	if err := t.fill(ctx, o, progress.add); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(load.NewLoaded(o, time.Since(begun)))
}
