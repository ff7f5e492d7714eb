package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/locuskv/locus/bench/load"
)

// runLock lets each of --conns clients contend for one mutex, and prints the handovers per second.
func runLock(ctx context.Context, args []string) (err error) {
	var c connection
	f := flag.NewFlagSet("peers lock", flag.ContinueOnError)
	c.flags(f)
	d := f.Duration("duration", time.Second, "duration of the measurement")
	if err := f.Parse(args); err != nil {
		return err
	}
	t, err := c.open(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	var contenders []load.Locker
	for _, client := range t.clients {
		session, err := concurrency.NewSession(client)
		if err != nil {
			return err
		}
		defer session.Close()
		m := concurrency.NewMutex(session, "bench")
		contenders = append(contenders, func(ctx context.Context) (func(context.Context) error, error) { return m.Unlock, m.Lock(ctx) })
	}
	rate, err := load.Handovers(ctx, contenders, *d)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(rate)
}
