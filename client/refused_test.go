package client

import (
	"context"
	"crypto/tls"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/simnet"
)

// nobody returns an address at which nothing listens.
func nobody(t *testing.T) string {
	t.Helper()
	return simnet.Of(t).FreeAddress()
}

// TestWrongArguments: invalid arguments are refused at once, and the error says what to do instead.
func TestWrongArguments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newFake(t, 1).open()
		ks, other := db.Keyspace("default"), db.Keyspace("other")
		k := []byte("k")
		scan := func(s Span) (err error) {
			for _, err = range ks.Scan(ctx, s) {
			}
			return err
		}
		apply := func(g Group, add func(*Batch)) error {
			var b Batch
			add(&b)
			_, err := ks.Apply(ctx, g, &b)
			return err
		}
		put := func(opts ...WriteOption) error {
			_, err := ks.Put(ctx, k, k, opts...)
			return err
		}
		open := func(o Options) error {
			if o.Addrs == nil {
				o.Addrs = []string{"127.0.0.1:7400"}
			}
			return o.Validate()
		}
		for _, c := range []struct {
			err  error
			want string
		}{
			{scan(Span{}), "the span has no keyspace: make it with a method of Keyspace"},
			{scan(other.All()), `the span belongs to keyspace "other", not "default"`},
			{scan(ks.RangeSpan(RangeInfo{Keyspace: "other"})), `the range belongs to keyspace "other", not "default"`},
			{apply(Group{}, func(b *Batch) { b.Put(k, k) }), "the group has no keyspace: make it with a method of Keyspace"},
			{apply(other.Group(k), func(b *Batch) { b.Put(k, k) }), `the group belongs to keyspace "other", not "default"`},
			{apply(ks.Group(k), func(b *Batch) { b.Require(k, IfAbsent()) }), "the batch has only conditions: add a Put or a Delete"},
			{apply(ks.Group(k), func(b *Batch) { b.Put(k, k, IfTimestamp(0)) }), "use IfAbsent for a key that must not exist"},
			{put(IfTimestamp(0)), "use IfAbsent for a key that must not exist"},
			{open(Options{Addrs: []string{" 127.0.0.1:7400"}}), `address " 127.0.0.1:7400" is not host:port, such as 127.0.0.1:7400`},
			{open(Options{Addrs: []string{"127.0.0.1:0"}}), `address "127.0.0.1:0" is not host:port`},
			{open(Options{ClusterID: "5f0c2a1e"}), `cluster id "5f0c2a1e" is invalid: use the full id that "locus status" shows`},
			{open(Options{ClusterID: "\xff"}), `cluster id "\xff" is invalid: use the full id`},
		} {
			var invalid *InvalidArgumentError
			require.ErrorAs(t, c.err, &invalid, c.want)
			require.ErrorContains(t, c.err, c.want)
		}
	})
}

// TestEndedCalls: if no node has served a call in time, the error says so in one line, with the last obstacle. A call
// whose context had ended before sends nothing, so its error is not ambiguous.
func TestEndedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		short, cancel := context.WithTimeout(simnet.Context(t), 50*time.Millisecond)
		defer cancel()
		_, err := Open(short, Options{Addrs: []string{nobody(t)}})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		var unavailable *UnavailableError
		require.ErrorAs(t, err, &unavailable)
		require.Regexp(t, `^locus: deadline exceeded: no node completed the request before the context's deadline or, without one, within Options.Timeout; `+
			`the last error was: locus: unavailable: no connection to .*: connection refused$`, err.Error())

		db := newFake(t, 1).open()
		stopped, stop := context.WithCancelCause(simnet.Context(t))
		stop(errors.New("shutting down"))
		for _, err := range []error{
			db.CreateKeyspace(stopped, "new", KeyspaceOptions{}),
			db.DropKeyspace(stopped, "default"),
			func() error { _, err := db.Status(stopped); return err }(),
			func() error { _, err := Open(stopped, Options{Addrs: []string{nobody(t)}}); return err }(),
		} {
			var ambiguous *AmbiguousError
			require.False(t, errors.As(err, &ambiguous), "%v", err)
			require.ErrorIs(t, err, context.Canceled)
			require.EqualError(t, err, "context canceled: shutting down")
		}
		expired, expire := context.WithTimeout(ctx, 0)
		defer expire()
		require.EqualError(t, db.CreateKeyspace(expired, "new", KeyspaceOptions{}),
			"locus: deadline exceeded: no node completed the request before the context's deadline or, without one, within Options.Timeout")
	})
}

// TestOpenWithoutTheRightTLS: Open does not try for its whole time if the nodes and the client don't agree on TLS. A user
// who forgot a flag would wait for the message.
func TestOpenWithoutTheRightTLS(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		_, err := Open(simnet.Context(t), Options{Addrs: []string{newFake(t, 1).nodes[0].addr}, TLS: &tls.Config{}, Timeout: 10 * time.Minute})
		var unavailable *UnavailableError
		require.ErrorAs(t, err, &unavailable)
		require.ErrorContains(t, err, "the node does not use TLS")
		require.Less(t, time.Since(begun), 5*time.Minute)
	})
}
