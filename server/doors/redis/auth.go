package redisdoor

import (
	"context"
	"crypto/tls"
	"errors"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors"
)

const (
	errPassword   = redis.Error("WRONGPASS invalid username-password pair or user is disabled.")
	errNoPassword = redis.Error("ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?")
)

// defaultUser is the name that clients send if they were given only a password.
const defaultUser = "default"

// admission says what a command requires of the connection's caller.
type admission int

const (
	// counted commands need valid credentials, and count against the user's rate limit.
	counted admission = iota
	// uncounted commands need valid credentials, but are never refused for a passing reason. If MULTI were, the commands
	// that were pipelined behind it would run outside of a transaction.
	uncounted
	// anonymous commands need no credentials.
	anonymous
)

// admit returns an error unless the connection's caller may begin a command.
func (c *conn) admit(a admission) error {
	switch a {
	case anonymous:
		return nil
	case uncounted:
		if err := c.caller.Check(); errors.Is(err, client.ErrPermission) {
			return err
		}
		return nil
	}
	if c.pipeline.noAuth != nil {
		return c.pipeline.noAuth
	}
	p := &c.pipeline
	if p.overLimit != nil && c.in.in.Buffered() > 0 && time.Since(p.overLimitAt) < maxDelay {
		return p.overLimit // a write that is admitted among many refusals would hold up their replies
	}
	err := c.admitOrWait()
	if isRateLimit(err) && p.delayed > 0 && c.endsPipeline() {
		p.delayed = 0 // it may have been that of earlier pipelines
		err = c.admitOrWait()
	}
	p.overLimit = nil
	if isRateLimit(err) {
		p.overLimit, p.overLimitAt = errorOf(err), time.Now()
	}
	return err
}

func isRateLimit(err error) bool { return err != nil && errors.As(err, new(*client.RateLimitError)) }

// maxDelay bounds how long the commands of a pipeline wait at the rate limit, in sum. go-redis sends a pipeline again if it
// lacks a reply after 5 s, and earlier versions do after 3 s (rule U16).
const maxDelay = time.Second

// admitOrWait counts a command against the rate limit, and waits there for as long as its pipeline may.
func (c *conn) admitOrWait() error {
	for pause := time.Duration(0); ; {
		err := c.caller.Admit()
		limit, limited := errors.AsType[*client.RateLimitError](err)
		left := maxDelay - c.pipeline.delayed
		if !limited || max(limit.RetryAfter, time.Millisecond) > left || c.stopping.Load() {
			return err
		}
		pause = min(max(limit.RetryAfter, time.Millisecond, 2*pause), left) // the user's other connections may wait too
		began := time.Now()
		time.Sleep(pause)
		c.pipeline.delayed += time.Since(began)
		c.waited = true
	}
}

// identify returns the caller with a token, or the one of the connection's certificate if the token is empty.
func (c *conn) identify(token string) (doors.Caller, error) {
	shown := doors.Credentials{Token: token, Address: c.raw.RemoteAddr().String()}
	if secure, ok := c.c.(*tls.Conn); ok {
		state := secure.ConnectionState()
		shown.TLS = &state
	}
	return c.d.o.Client.Authenticate(shown)
}

// logOut makes the connection's certificate, if it has one, identify its caller.
func (c *conn) logOut() error {
	caller, _ := c.identify("") // admit returns the error for each command
	return c.become(caller)
}

// logIn changes the connection's caller. While permissions are off, it acts as a Redis without passwords does.
func (c *conn) logIn(user, token string) error {
	if !c.d.o.Client.AcceptsTokens() {
		if user != defaultUser {
			return errPassword
		}
		return nil
	}
	caller, err := c.identify(token)
	switch {
	case token == "":
		err = &client.AuthenticationError{Reason: "the token is empty"}
	case err == nil && user != defaultUser && user != caller.Name():
		err = &client.AuthenticationError{Reason: "the token belongs to another user than the one that was named"}
	case err == nil:
		err = c.become(caller)
	}
	if errors.Is(err, client.ErrPermission) {
		caller.Refused("Redis auth", err)
		return errPassword
	}
	return err
}

// review restricts a connection without valid credentials to small commands, and ends it unless it authenticates in time.
func (c *conn) review() {
	err := c.caller.Check()
	stranger := err != nil && errors.Is(err, client.ErrPermission)
	if stranger == c.in.small {
		return
	}
	c.in.small = stranger
	c.stranger.Store(stranger)
	if stranger {
		c.deadline = time.AfterFunc(c.d.o.AuthTime, c.end)
	} else {
		c.deadline.Stop()
	}
}

// keyspace returns the door's keyspace with the permissions of a caller. Unless it fails, release must be called.
func (d *Door) keyspace(ctx context.Context, caller doors.Caller) (_ *client.Keyspace, release func(), _ error) {
	db, release, err := d.o.Client.Acquire(ctx, caller)
	if err != nil {
		return nil, nil, err
	}
	return db.Keyspace(d.o.Keyspace), release, nil
}

func auth(c *conn, args [][]byte, a *redis.Answer) error {
	user := defaultUser
	switch {
	case len(args) > 3:
		return redis.Error("ERR syntax error")
	case len(args) == 3:
		user = string(args[1])
	case !c.d.o.Client.AcceptsTokens():
		return errNoPassword
	}
	if err := c.logIn(user, string(args[len(args)-1])); err != nil {
		return err
	}
	return ok(c, args, a)
}

// aclCommand has only WHOAMI. Users are managed with the command line.
func aclCommand(c *conn, args [][]byte, a *redis.Answer) error {
	switch {
	case redis.Lower(args[1]) != "whoami":
		return unknownSubcommand("ACL", args[1])
	case len(args) > 2:
		return redis.WrongNumber("acl|whoami")
	case c.d.o.Client.AcceptsTokens():
		a.Text(c.caller.Name())
	default:
		a.Text(defaultUser)
	}
	return nil
}
