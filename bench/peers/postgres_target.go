package main

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/internal/base/parallel"
)

// schema leaves room in each page, so that an update stays in its page and does not touch the index. A transfer locks both
// rows, and is therefore serializable at the default isolation level. It locks them in key order, so it cannot deadlock.
const schema = `
CREATE TABLE IF NOT EXISTS kv (key bytea PRIMARY KEY, value bytea NOT NULL) WITH (fillfactor = 80);
CREATE TABLE IF NOT EXISTS counter (key bytea, connection int, n bigint NOT NULL, PRIMARY KEY (key, connection)) WITH (fillfactor = 10);

CREATE OR REPLACE FUNCTION transfer(a bytea, b bytea) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
	low bytea := least(a, b);
	high bytea := greatest(a, b);
	low_value bytea;
	high_value bytea;
BEGIN
	SELECT value INTO low_value FROM kv WHERE key = low FOR NO KEY UPDATE;
	SELECT value INTO high_value FROM kv WHERE key = high FOR NO KEY UPDATE;
	IF low_value IS NULL OR high_value IS NULL THEN
		RETURN false;
	END IF;
	UPDATE kv SET value = high_value WHERE key = low;
	UPDATE kv SET value = low_value WHERE key = high;
	RETURN true;
END $$`

// postgresTarget is PostgreSQL under load. Each operation is one prepared statement, which commits by itself.
type postgresTarget struct {
	pool    *pgxpool.Pool
	timeout time.Duration
}

func (t *postgresTarget) close() error {
	t.pool.Close()
	return nil
}

func (t *postgresTarget) describe() (name, acknowledged string) {
	return "postgres", postgresDurability
}

func (t *postgresTarget) exec(ctx context.Context, sql string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	_, err := t.pool.Exec(ctx, sql, args...)
	return postgresError(err)
}

// Get reads a key on the primary, or the sum of the counter's rows.
func (t *postgresTarget) Get(ctx context.Context, key []byte) (value []byte, found bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	query := "SELECT value FROM kv WHERE key = $1"
	if bytes.Equal(key, load.CounterKey) {
		query = "SELECT sum(n)::text::bytea FROM counter WHERE key = $1 GROUP BY key"
	}
	err = t.pool.QueryRow(ctx, query, key).Scan(&value)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, false, nil
	}
	return value, err == nil, postgresError(err)
}

// Put writes a key, whether or not it exists.
func (t *postgresTarget) Put(ctx context.Context, key, value []byte) error {
	return t.exec(ctx, "INSERT INTO kv VALUES ($1, $2) ON CONFLICT (key) DO UPDATE SET value = excluded.value", key, value)
}

// Scan reads up to n records from a key on.
func (t *postgresTarget) Scan(ctx context.Context, from []byte, n int) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	rows, _ := t.pool.Query(ctx, "SELECT key, value FROM kv WHERE key >= $1 ORDER BY key LIMIT $2", from, n) // rows has the error
	var key, value []byte
	tag, err := pgx.ForEachRow(rows, []any{&key, &value}, func() error { return nil })
	return int(tag.RowsAffected()), postgresError(err)
}

// Increment adds to the connection's own row of the counter. A single row would stay locked until a standby has each commit,
// which allows one increment per round trip.
func (t *postgresTarget) Increment(ctx context.Context, key []byte) (int, error) {
	return 1, t.exec(ctx, "INSERT INTO counter VALUES ($1, pg_backend_pid(), 1) ON CONFLICT (key, connection) DO UPDATE SET n = counter.n + 1", key)
}

// Transfer exchanges the values of two keys by one call of a stored function.
func (t *postgresTarget) Transfer(ctx context.Context, from, to []byte) error {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	var found bool
	err := t.pool.QueryRow(ctx, "SELECT transfer($1, $2)", from, to).Scan(&found)
	if err == nil && !found {
		return load.ErrNotFound
	}
	return postgresError(err)
}

// fill writes the keys from 0 on, and calls wrote with the number of keys of each statement. Then it vacuums and analyzes the
// table, so that autovacuum does not do that during a measurement.
func (t *postgresTarget) fill(ctx context.Context, o load.Options, wrote func(int)) error {
	if err := t.exec(ctx, schema); err != nil {
		return err
	}
	size := uint64(max(1, txnBytes/(o.ValueSize+load.KeySize)))
	var next atomic.Uint64
	err := parallel.Each(ctx, writers, func(ctx context.Context, i int) error {
		source := load.NewValues(o.Seed+uint64(i), o.ValueSize)
		for end := next.Add(size); end-size < uint64(o.Keys); end = next.Add(size) {
			var keys, values [][]byte
			for n := end - size; n < min(end, uint64(o.Keys)); n++ {
				keys, values = append(keys, load.AppendKey(nil, n)), append(values, source.Next())
			}
			const sql = "INSERT INTO kv SELECT * FROM unnest($1::bytea[], $2::bytea[]) ON CONFLICT (key) DO UPDATE SET value = excluded.value"
			if err := t.exec(ctx, sql, keys, values); err != nil {
				return err
			}
			wrote(len(keys))
		}
		return nil
	})
	if err == nil {
		_, err = t.pool.Exec(ctx, "VACUUM ANALYZE kv")
	}
	return err
}
