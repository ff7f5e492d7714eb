package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/internal/base/parallel"
)

// postgresDurability describes what an acknowledgement guarantees on the servers that "locus bench peers" starts.
const postgresDurability = "acknowledged after fsync of the write-ahead log on the primary and on one of two standbys"

// openPool returns a pool whose connections to PostgreSQL are all established, so that no measurement waits for one. Each
// connection prepares a statement when it first runs it, and then needs one round trip for it.
func openPool(ctx context.Context, url string, conns int) (*pgxpool.Pool, error) {
	if conns < 1 {
		return nil, fmt.Errorf("--conns %d is less than 1", conns)
	}
	for _, v := range os.Environ() { // PGPASSWORD, PGOPTIONS and the like are meant for the user's own servers
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "PG") {
			_ = os.Unsetenv(name)
		}
	}
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	config.MaxConns = int32(conns)
	config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false } // a ping costs a round trip
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	held := make([]*pgxpool.Conn, conns)
	err = parallel.Each(ctx, conns, func(ctx context.Context, i int) (err error) {
		held[i], err = pool.Acquire(ctx)
		return err
	})
	for _, c := range held {
		if c != nil {
			c.Release()
		}
	}
	if err != nil {
		pool.Close()
		return nil, err
	}
	return pool, nil
}

// postgresError adds to an error the kind under which it is counted.
func postgresError(err error) error {
	var server *pgconn.PgError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return &load.Error{Kind: load.KindTimeout, Cause: err}
	case errors.As(err, &server) && strings.HasPrefix(server.Code, "40"): // a deadlock or a serialization failure
		return &load.Error{Kind: load.KindConflict, Cause: err}
	}
	return &load.Error{Kind: load.KindOther, Cause: err}
}
