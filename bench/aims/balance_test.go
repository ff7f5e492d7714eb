//go:build integration

package aims

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
)

// BenchmarkSlowReplica reads with MaxStaleness from three replicas, one of which answers 20 ms later than the others. It
// compares the 99th percentile of the default policy with that of Random. Each turn has new clients, so it includes the
// reads by which they find out which replica is slow.
func BenchmarkSlowReplica(b *testing.B) {
	const delay, turn = 20 * time.Millisecond, 2 * time.Second
	db, c := start(b, 3, noLoadSplits)
	fill(b, newKeyspace(b, db, "read"), 1, zero)
	for _, callers := range []int{1, 16} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			f, turns := figures{}, 0
			for b.Loop() {
				slow := c.Addrs()[turns%3]
				turns++
				p99 := func(name string, policy client.BalancePolicy) time.Duration {
					times := staleReads(b, callers, turn, client.Options{
						Addrs: c.Addrs(), Balance: client.BalanceOptions{Policy: policy}, Dial: dialDelayed(slow, delay),
					})
					slowOnes := len(slices.DeleteFunc(slices.Clone(times), func(d time.Duration) bool { return d < delay }))
					f.add(name+"-slow-%", 100*float64(slowOnes)/float64(len(times)))
					f.addTime(name+"-p99", quantile(times, 0.99))
					return quantile(times, 0.99)
				}
				f.add("default/random", float64(p99("default", client.LeastOutstanding))/float64(p99("random", client.Random)))
			}
			f.report(b)
		})
	}
}

// staleReads returns the times of the reads that the callers of a new client make, each one after another.
func staleReads(b *testing.B, callers int, length time.Duration, o client.Options) []time.Duration {
	db, err := client.Open(b.Context(), o)
	require.NoError(b, err)
	defer func() { require.NoError(b, db.Close()) }()
	ks := db.Keyspace("read")
	_, err = ks.Get(b.Context(), key(0)) // from here on the client's reads see the record
	require.NoError(b, err)

	var g errgroup.Group
	times, end := make([][]time.Duration, callers), time.Now().Add(length)
	for i := range times {
		g.Go(func() (err error) {
			for err == nil && time.Now().Before(end) {
				times[i] = append(times[i], timed(func() { _, err = ks.Get(b.Context(), key(0), client.MaxStaleness(time.Minute)) }))
			}
			return err
		})
	}
	require.NoError(b, g.Wait())
	return slices.Concat(times...)
}

// dialDelayed returns an Options.Dial that delays all that is sent to one address.
func dialDelayed(slow string, delay time.Duration) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		if err != nil || addr != slow {
			return conn, err
		}
		c := &delayedConn{Conn: conn, delay: delay, queue: make(chan packet, 1024)}
		c.ctx, c.cancel = context.WithCancel(context.Background())
		c.sender.Go(c.send)
		return c, nil
	}
}

// delayedConn is like a long cable: each write arrives later by the same time, and does not hold up the next one.
type delayedConn struct {
	net.Conn
	delay  time.Duration
	queue  chan packet
	ctx    context.Context // ends with the connection
	cancel context.CancelFunc
	sender errgroup.Group
}

type packet struct {
	due  time.Time
	data []byte
}

func (c *delayedConn) Write(b []byte) (int, error) {
	select {
	case c.queue <- packet{time.Now().Add(c.delay), slices.Clone(b)}:
		return len(b), nil
	case <-c.ctx.Done():
		return 0, net.ErrClosed
	}
}

func (c *delayedConn) send() error {
	defer c.cancel()
	for {
		select {
		case p := <-c.queue:
			time.Sleep(time.Until(p.due))
			if _, err := c.Conn.Write(p.data); err != nil {
				return err
			}
		case <-c.ctx.Done():
			return nil
		}
	}
}

func (c *delayedConn) Close() error {
	c.cancel()
	err := c.Conn.Close()
	_ = c.sender.Wait() // a write that fails because of Close is no error
	return err
}
