package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"iter"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/txn"
)

// runTPCC runs a step of the TPC-C benchmark, and prints the session as JSON.
func runTPCC(ctx context.Context, args []string) (err error) {
	var c peerConnection
	f := flag.NewFlagSet("peers tpcc", flag.ContinueOnError)
	c.flags(f)
	var session tpcc.Session
	f.Func("session", "tpcc.Session as JSON", func(s string) error { return json.Unmarshal([]byte(s), &session) })
	step := f.String("step", "", "populate, measure or check")
	if err := f.Parse(args); err != nil {
		return err
	}
	var s tpcc.Store
	if c.postgres != "" {
		p, err := openPostgresTPCC(ctx, c.postgres, c.conns, tpcc.Step(*step))
		if err != nil {
			return err
		}
		defer p.pool.Close()
		s = p
	} else {
		c.timeout = max(c.timeout, session.Options.Deadline)
		var t *target
		if t, err = c.connection.open(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, t.close()) }()
		s = &tpccStore{target: t}
	}
	if err := session.Do(ctx, s, tpcc.Step(*step)); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(session)
}

// tpccBackoff bounds the pause after the first conflict. With 32 terminals, etcd commits less with shorter pauses.
const tpccBackoff = 50 * time.Millisecond

// tpccStore implements tpcc.Store on etcd, for the forms Plain and Split.
type tpccStore struct {
	target  *target
	retries atomic.Uint64
}

func (s *tpccStore) Load(ctx context.Context, records iter.Seq2[txn.Key, []byte]) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	batches := make(chan []clientv3.Op)
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			for ops := range batches {
				if err := s.target.write(ctx, ops); err != nil {
					cancel(err)
				}
			}
		})
	}
	var ops []clientv3.Op
	for key, value := range records {
		if ctx.Err() != nil {
			break
		}
		if ops = append(ops, clientv3.OpPut(flatKey(key.Keyspace, key.Key), string(value))); len(ops) == maxTxnOps {
			batches <- ops
			ops = nil
		}
	}
	batches <- ops
	close(batches)
	wg.Wait()
	return context.Cause(ctx)
}

func (s *tpccStore) View(ctx context.Context, f func(txn.Reader) error) error {
	return f(&transaction{ctx: ctx, client: s.target.client(), snapshot: true})
}

func (s *tpccStore) Retries() uint64 { return s.retries.Load() }

func (s *tpccStore) Do(ctx context.Context, form tpcc.Form, r *app.Request) (response *app.Response, err error) {
	if form != tpcc.Plain && form != tpcc.Split {
		return nil, fmt.Errorf("etcd does not support the form %s", form)
	}
	if r.Kind.ReadOnly() {
		err = s.View(ctx, func(tx txn.Reader) (err error) {
			response, err = r.View(tx)
			return err
		})
		return response, named(err)
	}
	var (
		outcome               error
		conflicted, ambiguous bool
	)
	_, err = s.target.repeat(ctx, tpccBackoff, func(ctx context.Context, c *clientv3.Client) (bool, error) {
		tx := newTransaction(ctx, c)
		if response, outcome = r.Run(app.WithoutHints(tx)); outcome != nil {
			clear(tx.writes) // the reads are still validated, because they may have caused the error
		}
		valid, err := tx.commit()
		ambiguous = err != nil && outcome == nil
		if err == nil && !valid {
			conflicted = true
			s.retries.Add(1)
		}
		return valid, err
	})
	switch {
	case err == nil:
		return response, named(outcome)
	case ambiguous:
		return nil, &load.Error{Kind: load.KindAmbiguous, Cause: err}
	case conflicted && errors.Is(err, context.DeadlineExceeded):
		return nil, &load.Error{Kind: load.KindConflict, Cause: err}
	}
	return nil, err
}
