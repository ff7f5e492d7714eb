package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server"
)

// defaultAddress is the address that a node listens on by default.
const defaultAddress = server.DefaultListen

// action is the part of a command that needs the cluster.
type action func(ctx context.Context, db *client.DB) error

// prepare parses a command's arguments and returns the part that needs the cluster. So errors in the arguments are
// reported before a node is asked.
type prepare func(args []string) (action, error)

// runE is the type of cobra.Command.RunE.
type runE = func(cmd *cobra.Command, args []string) error

// withDeadline runs a command that makes one request: --timeout bounds the whole command.
func (s *app) withDeadline(p prepare) runE {
	return func(cmd *cobra.Command, args []string) error {
		f, err := p.read(cmd.Context(), args)
		if err != nil {
			return err
		}
		begun := time.Now()
		ctx, cancel := s.limited(cmd.Context())
		defer cancel()
		return s.explainTimeout(cmd, begun, s.with(ctx, f))
	}
}

// withoutDeadline runs a command that takes as long as its data requires: --timeout bounds each request.
func (s *app) withoutDeadline(p prepare) runE {
	return func(cmd *cobra.Command, args []string) error {
		f, err := p.read(cmd.Context(), args)
		if err != nil {
			return err
		}
		begun := time.Now()
		return s.explainTimeout(cmd, begun, s.with(cmd.Context(), f))
	}
}

// withChosenDeadline runs a function over as many records as there are: --timeout bounds the whole command if a user has
// set it.
func (s *app) withChosenDeadline(p prepare) runE {
	return func(cmd *cobra.Command, args []string) error {
		if s.timeout != defaultTimeout || cmd.Flag("timeout").Changed {
			return s.withDeadline(p)(cmd, args)
		}
		return s.withoutDeadline(p)(cmd, args)
	}
}

// withAtLeast is withDeadline for a command whose one request sends much: it has this long unless a user has set --timeout.
func (s *app) withAtLeast(timeout time.Duration, p prepare) runE {
	return func(cmd *cobra.Command, args []string) error {
		if s.timeout == defaultTimeout && !cmd.Flag("timeout").Changed {
			s.timeout = timeout
			defer func() { s.timeout = defaultTimeout }()
		}
		return s.withDeadline(p)(cmd, args)
	}
}

// read runs p, which may read standard input. Nothing needs cleaning up at this point, so a signal ends it at once.
func (p prepare) read(ctx context.Context, args []string) (f action, err error) {
	err = interruptible(ctx, 0, func(context.Context) error {
		made, err := p(args)
		if err == nil {
			f = made
		}
		return err
	})
	return f, wrongUse(err)
}

// plain is the prepare of a command without arguments.
func plain(f action) prepare { return func([]string) (action, error) { return f, nil } }

// limited returns a context that ends after --timeout.
func (s *app) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if s.timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, s.timeout)
}

// with opens a client and runs f with it. SIGINT and SIGTERM end f's context.
func (s *app) with(ctx context.Context, f action) error {
	err := interruptible(ctx, interruptGrace, func(ctx context.Context) error {
		db, done, err := s.client(ctx)
		if err != nil {
			return err
		}
		return errors.Join(suggestName(ctx, db, f(ctx, db)), done())
	})
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return errInterrupted // whatever error the interruption caused in the request under way
	}
	return err
}

// client returns the command's client, and the function that releases it.
func (s *app) client(ctx context.Context) (db *client.DB, done func() error, err error) {
	if s.sharedClient != nil {
		return s.sharedClient(ctx, s)
	}
	if db, err = s.open(ctx); err != nil {
		return nil, nil, err
	}
	return db, db.Close, nil
}

func (s *app) open(ctx context.Context) (*client.DB, error) {
	timeout := s.timeout
	if timeout == 0 {
		timeout = never
	}
	o := client.Options{Addrs: s.addrs, TLSFiles: s.clientTLS(), Timeout: timeout}
	if err := o.Validate(); err != nil {
		return nil, wrongUse(err)
	}
	if err := s.reach(ctx); err != nil {
		return nil, err
	}
	return client.Open(ctx, o)
}

// reachTime is how long a command waits for any of its nodes to accept a connection. A node that is restarting does so
// within this time, and a user who forgot to start one gets the error soon.
const reachTime = 3 * time.Second

// reach waits until one of the addresses accepts a connection, and fails only if all of them refuse. An address that
// does not answer at all may be slow or gone: --timeout decides that.
func (s *app) reach(ctx context.Context) error {
	if s.waitForNode {
		return nil
	}
	return reach(ctx, s.addrs, (&net.Dialer{}).DialContext)
}

func reach(ctx context.Context, addrs []string, dial func(ctx context.Context, network, address string) (net.Conn, error)) error {
	limited, cancel := context.WithTimeout(ctx, reachTime)
	defer cancel()
	for round := 0; ; round++ {
		for _, address := range addrs {
			conn, err := dial(limited, "tcp", address)
			if err == nil {
				return conn.Close()
			}
			// The dialer may report the timeout before the context does.
			if up := net.Error(nil); round > 0 && (limited.Err() != nil || errors.As(err, &up) && up.Timeout()) {
				break // all have refused before, and this error says only that the time is up
			}
			if !errors.Is(err, syscall.ECONNREFUSED) {
				return nil // the client reports this problem more precisely
			}
		}
		select {
		case <-limited.Done():
			if ctx.Err() != nil && errors.Is(ctx.Err(), context.Canceled) {
				return ctx.Err()
			}
			return &noNodeError{addrs}
		case <-time.After(reachPause):
		}
	}
}

const reachPause = 100 * time.Millisecond

// noNodeError reports that all addresses refused the connection.
type noNodeError struct{ addrs []string }

func (e *noNodeError) Error() string {
	return fmt.Sprintf("no node runs at %s: connection refused", strings.Join(e.addrs, ", "))
}

// never is a timeout that does not expire in practice.
const never = 1000 * time.Hour

func (s *app) clientTLS() client.TLSFiles {
	return client.TLSFiles{CA: s.tls.ca, Cert: s.tls.cert, Key: s.tls.key}
}
