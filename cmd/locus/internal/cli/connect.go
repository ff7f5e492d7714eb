package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
)

// defaultAddress is the address that a node listens on by default. It repeats server.DefaultListen, so that the
// commands of clients do not import the server.
const defaultAddress = "127.0.0.1:7400"

// Action is the part of a command that needs the cluster.
type Action func(ctx context.Context, db *client.DB) error

// Prepare parses a command's arguments and returns the part that needs the cluster. So errors in the arguments are
// reported before a node is asked.
type Prepare func(args []string) (Action, error)

// RunE is the type of cobra.Command.RunE.
type RunE = func(cmd *cobra.Command, args []string) error

// WithDeadline runs a command that makes one request: --timeout bounds the whole command.
func (env *Env) WithDeadline(p Prepare) RunE { return env.runWithin(env.WithTimeout, p) }

// WithoutDeadline runs a command that takes as long as its data requires: --timeout bounds each request.
func (env *Env) WithoutDeadline(p Prepare) RunE { return env.runWithin(context.WithCancel, p) }

// runWithin prepares a command, and then runs its action in the context that limit derives.
func (env *Env) runWithin(limit func(context.Context) (context.Context, context.CancelFunc), p Prepare) RunE {
	return func(cmd *cobra.Command, args []string) error {
		env.allowQuestions(cmd.Context())
		f, err := p.read(cmd.Context(), args)
		if err != nil {
			return err
		}
		begun := time.Now()
		ctx, cancel := limit(cmd.Context())
		defer cancel()
		return env.explainTimeout(cmd, begun, env.WithClient(ctx, f))
	}
}

// WithChosenDeadline runs a function over as many records as there are: --timeout bounds the whole command if a user has
// set it.
func (env *Env) WithChosenDeadline(p Prepare) RunE {
	return func(cmd *cobra.Command, args []string) error {
		if env.Timeout != DefaultTimeout || cmd.Flag("timeout").Changed {
			return env.WithDeadline(p)(cmd, args)
		}
		return env.WithoutDeadline(p)(cmd, args)
	}
}

// WithAtLeast is WithDeadline for a command whose one request sends much: it has this long unless a user has set --timeout.
func (env *Env) WithAtLeast(timeout time.Duration, p Prepare) RunE {
	return func(cmd *cobra.Command, args []string) error {
		if env.Timeout == DefaultTimeout && !cmd.Flag("timeout").Changed {
			env.Timeout = timeout
			defer func() { env.Timeout = DefaultTimeout }()
		}
		return env.WithDeadline(p)(cmd, args)
	}
}

// read runs p, which may read standard input. Nothing needs cleaning up at this point, so a signal ends it at once.
func (p Prepare) read(ctx context.Context, args []string) (f Action, err error) {
	err = Interruptible(ctx, 0, func(context.Context) error {
		made, err := p(args)
		if err == nil {
			f = made
		}
		return err
	})
	return f, Usage(err)
}

// Plain is the prepare of a command without arguments.
func Plain(f Action) Prepare { return func([]string) (Action, error) { return f, nil } }

// Named is the prepare of a command whose only argument is a name, which the cluster checks.
func Named(f func(ctx context.Context, db *client.DB, name string) error) Prepare {
	return func(args []string) (Action, error) {
		return func(ctx context.Context, db *client.DB) error { return f(ctx, db, args[0]) }, nil
	}
}

// WithTimeout returns a context that ends after --timeout.
func (env *Env) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if env.Timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, env.Timeout)
}

// WithHintTimeout returns the context for requests whose answer is only a hint, such as a completion or a suggestion. A user
// would rather do without it than wait longer than limit.
func (env *Env) WithHintTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, cmp.Or(env.HintTime, limit))
}

// WithClient opens a client and runs f with it. SIGINT and SIGTERM end f's context.
func (env *Env) WithClient(ctx context.Context, f Action) error {
	err := Interruptible(ctx, InterruptGrace, func(ctx context.Context) error {
		db, done, err := env.client(ctx)
		if err != nil {
			return err
		}
		return errors.Join(env.suggestName(ctx, db, f(ctx, db)), done())
	})
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return ErrInterrupted // whatever error the interruption caused in the request under way
	}
	return err
}

// client returns the command's client, and the function that releases it.
func (env *Env) client(ctx context.Context) (db *client.DB, done func() error, err error) {
	if env.SharedClient != nil {
		return env.SharedClient(ctx, env)
	}
	if db, err = env.Open(ctx); err != nil {
		return nil, nil, err
	}
	return db, db.Close, nil
}

// ClientOptions returns the validated options that the global flags describe.
func (env *Env) ClientOptions() (client.Options, error) {
	token, err := env.tokenSource()
	o := client.Options{Addrs: env.Addrs, TLSFiles: env.ClientTLS(), Token: token, Timeout: cmp.Or(env.Timeout, Never)}
	if err == nil {
		err = o.Validate()
	}
	return o, Usage(err)
}

// Open opens a new client, which the caller must close.
func (env *Env) Open(ctx context.Context) (*client.DB, error) {
	o, err := env.ClientOptions()
	if err != nil {
		return nil, err
	}
	if err := env.Reach(ctx); err != nil {
		return nil, err
	}
	return client.Open(ctx, o)
}

// reachTime is how long a command waits for any of its nodes to accept a connection. A node that is restarting does so
// within this time, and a user who forgot to start one gets the error soon.
const reachTime = 3 * time.Second

// Reach waits until one of the addresses accepts a connection, and fails only if all of them refuse. An address that
// does not answer at all may be slow or gone: --timeout decides that.
func (env *Env) Reach(ctx context.Context) error {
	if env.WaitForNode {
		return nil
	}
	return reach(ctx, env.Addrs, machine.Dialer(machine.From(ctx), nil))
}

func reach(ctx context.Context, addrs []string, dial func(ctx context.Context, address string) (net.Conn, error)) error {
	limited, cancel := context.WithTimeout(ctx, reachTime)
	defer cancel()
	for round := 0; ; round++ {
		for _, address := range addrs {
			conn, err := dial(limited, address)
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
			return &NoNodeError{addrs}
		case <-time.After(ReachPause):
		}
	}
}

// ReachPause is the pause between attempts to connect.
const ReachPause = 100 * time.Millisecond

// NoNodeError reports that all addresses refused the connection.
type NoNodeError struct{ addrs []string }

func (e *NoNodeError) Error() string {
	return fmt.Sprintf("no node runs at %s: connection refused", strings.Join(e.addrs, ", "))
}

// Never is a timeout that does not expire in practice.
const Never = 1000 * time.Hour

// ClientTLS returns the files that the --tls flags name.
func (env *Env) ClientTLS() client.TLSFiles {
	return client.TLSFiles{CA: env.TLS.CA, Cert: env.TLS.Cert, Key: env.TLS.Key}
}
