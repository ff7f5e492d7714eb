package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/internal/base/retry"
)

// defaultConns is the number of connections to a server, unless a comparison has found a better one.
const defaultConns = 1

// target is etcd under load. It uses several clients, each with one connection to each server.
type target struct {
	clients []*clientv3.Client
	turn    atomic.Uint64
	timeout time.Duration
}

func openTarget(addrs []string, conns int, timeout time.Duration) (*target, error) {
	if conns < 1 {
		return nil, fmt.Errorf("--conns %d is less than 1", conns)
	}
	t := &target{timeout: timeout}
	for range conns {
		c, err := newClient(addrs, timeout)
		if err != nil {
			return nil, errors.Join(err, t.close())
		}
		t.clients = append(t.clients, c)
	}
	return t, nil
}

func newClient(addrs []string, timeout time.Duration) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: addrs, DialTimeout: timeout, Logger: zap.NewNop()})
}

// leaderOf returns the server that reports itself as the leader. It returns an error if there is no leader.
func leaderOf(ctx context.Context, addrs []string, timeout time.Duration) (leader string, err error) {
	c, err := newClient(addrs, timeout)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var errs []error
	for _, addr := range addrs {
		s, err := c.Status(ctx, addr)
		if err == nil && s.Leader == s.Header.MemberId {
			return addr, nil
		}
		errs = append(errs, err)
	}
	return "", fmt.Errorf("none of %s leads etcd: %w", strings.Join(addrs, ", "), errors.Join(errs...))
}

func (t *target) close() error {
	var errs []error
	for _, c := range t.clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

func (t *target) describe() (name, acknowledged string) { return "etcd", durability }

func (t *target) client() *clientv3.Client {
	return t.clients[t.turn.Add(1)%uint64(len(t.clients))]
}

func (t *target) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, t.timeout)
}

// Get reads a key, or the version of the counter. etcd's reads are linearizable by default.
func (t *target) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	ctx, cancel := t.limited(ctx)
	defer cancel()
	r, err := t.client().Get(ctx, string(key))
	if err != nil || len(r.Kvs) == 0 {
		return nil, false, named(err)
	}
	if bytes.Equal(key, load.CounterKey) {
		return strconv.AppendInt(nil, r.Kvs[0].Version, 10), true, nil
	}
	return r.Kvs[0].Value, true, nil
}

// Put writes a key.
func (t *target) Put(ctx context.Context, key, value []byte) error {
	ctx, cancel := t.limited(ctx)
	defer cancel()
	_, err := t.client().Put(ctx, string(key), string(value))
	return named(err)
}

// Scan reads up to n of the loaded keys from a key on.
func (t *target) Scan(ctx context.Context, from []byte, n int) (int, error) {
	ctx, cancel := t.limited(ctx)
	defer cancel()
	r, err := t.client().Get(ctx, string(from),
		clientv3.WithRange(clientv3.GetPrefixRangeEnd(load.KeyPrefix)), clientv3.WithLimit(int64(n)))
	if err != nil {
		return 0, named(err)
	}
	return len(r.Kvs), nil
}

// The pauses of the compare-and-swap loop are random, up to a bound that doubles with each attempt. With the last
// bound, 256 clients try about once in the time that an attempt takes.
const (
	firstBackoff = 4 * time.Millisecond
	lastBackoff  = 2 * time.Second
)

// Increment writes the key, whose version counts its writes. Unlike a compare-and-swap, that cannot conflict.
func (t *target) Increment(ctx context.Context, key []byte) (int, error) {
	return 1, t.Put(ctx, key, nil)
}

// Transfer exchanges the values of two keys if they are unchanged since it has read them, until that succeeds. It pauses after
// each failure, because a successful attempt would otherwise wait behind a queue of outdated ones.
func (t *target) Transfer(ctx context.Context, from, to []byte) error {
	_, err := t.repeat(ctx, firstBackoff, func(ctx context.Context, c *clientv3.Client) (bool, error) {
		return exchange(ctx, c, string(from), string(to))
	})
	return err
}

// repeat calls try until it is done or fails, and returns the number of attempts. backoff bounds the first pause.
func (t *target) repeat(ctx context.Context, backoff time.Duration, try func(context.Context, *clientv3.Client) (done bool, err error)) (int, error) {
	ctx, cancel := t.limited(ctx)
	defer cancel()
	c := t.client()
	for attempt := 1; ; attempt++ {
		done, err := try(ctx, c)
		if done || err != nil {
			return attempt, named(err)
		}
		if err := retry.Sleep(ctx, rand.N(backoff)); err != nil {
			return attempt, named(err)
		}
		backoff = min(2*backoff, lastBackoff)
	}
}

// exchange makes one attempt of a transfer. Both gets are in one request, so it takes two round trips, as on Locus.
func exchange(ctx context.Context, c *clientv3.Client, from, to string) (done bool, err error) {
	r, err := c.Txn(ctx).Then(clientv3.OpGet(from), clientv3.OpGet(to)).Commit()
	if err != nil {
		return false, err
	}
	a, b := r.Responses[0].GetResponseRange().Kvs, r.Responses[1].GetResponseRange().Kvs
	if len(a) == 0 || len(b) == 0 {
		return false, load.ErrNotFound
	}
	txn, err := c.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(from), "=", a[0].ModRevision), clientv3.Compare(clientv3.ModRevision(to), "=", b[0].ModRevision)).
		Then(clientv3.OpPut(from, string(b[0].Value)), clientv3.OpPut(to, string(a[0].Value))).Commit()
	return err == nil && txn.Succeeded, err
}

// named adds to an error the kind under which it is counted.
func named(err error) error {
	if err == nil {
		return nil
	}
	return &load.Error{Kind: kind(err), Cause: err}
}

func kind(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return load.KindTimeout
	}
	if errors.Is(err, load.ErrNotFound) {
		return load.KindNotFound
	}
	e := new(rpctypes.EtcdError)
	if !errors.As(err, e) {
		return load.KindOther
	}
	switch e.Code() {
	case codes.ResourceExhausted:
		return "overloaded"
	case codes.Unavailable:
		return "unavailable"
	case codes.DeadlineExceeded:
		return load.KindTimeout
	}
	return load.KindOther
}
