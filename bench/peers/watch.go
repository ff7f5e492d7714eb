package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/locuskv/locus/bench/load/feedload"
)

// watch measures a workload of package feedload, and prints the result as one line of JSON.
func watch(ctx context.Context, args []string) (err error) {
	var c connection
	o := feedload.Defaults()
	f := flag.NewFlagSet("peers watch", flag.ContinueOnError)
	o.Flags(f)
	c.flags(f)
	workload := f.String("workload", feedload.Watched, "what is measured")
	if err := f.Parse(args); err != nil {
		return err
	}
	t, err := c.open(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	r, err := feedload.Run(ctx, feeds{t.client()}, *workload, o)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

// feeds is etcd as a feedload.Store. All watches share one gRPC stream, as those of a client of Locus do.
type feeds struct{ client *clientv3.Client }

func (f feeds) Put(ctx context.Context, key, value []byte) (uint64, error) {
	r, err := f.client.Put(ctx, string(key), string(value))
	if err != nil {
		return 0, err
	}
	return uint64(r.Header.Revision), nil
}

func (f feeds) Watch(ctx context.Context, s feedload.Selection) (feedload.Feed, error) {
	opts := []clientv3.OpOption{clientv3.WithCreatedNotify()}
	if s.Prefix {
		opts = append(opts, clientv3.WithPrefix())
	}
	if s.After != 0 {
		opts = append(opts, clientv3.WithRev(int64(s.After)+1))
	}
	answers := f.client.Watch(ctx, string(s.Key), opts...)
	if first := <-answers; !first.Created {
		return nil, errors.Join(errors.New("etcd has not created the watch"), first.Err(), ctx.Err())
	}
	return func(deliver func([]byte)) error {
		for a := range answers {
			if err := a.Err(); err != nil {
				return err
			}
			for _, e := range a.Events {
				deliver(e.Kv.Value)
			}
		}
		return errors.Join(errors.New("etcd has closed the watch"), ctx.Err())
	}, nil
}
