package main

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load/children"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/tableload"
)

//go:embed node/load.mjs node/package*.json
var nodeFiles embed.FS

// nodeDrivers and nodeWorkloads are those that node/load.mjs implements.
var (
	nodeDrivers   = []string{"pg", "postgres.js", "typescript"}
	nodeWorkloads = []string{"sale", "mine", "tenants", "get"}
)

// nodeProcess runs node/load.mjs with one driver. It lasts for the whole run, so that its code stays compiled. Drivers
// do not share a process, because V8 would then compile the common code for all of them at once.
type nodeProcess struct {
	*child.Process
	turns   io.Writer
	results *json.Decoder
}

// startNode installs the program with its drivers, and starts a process for each. It builds a copy of the TypeScript
// client that is in the directory source.
func (r *tableRun) startNode(ctx context.Context, g *children.Group, source string) error {
	if err := os.CopyFS(g.Dir(), nodeFiles); err != nil {
		return err
	}
	const script = `cd node; npm ci --ignore-scripts --no-audit; mkdir client; cd client; ` +
		`cp -R "$0"/*.json "$0"/src .; npm ci --ignore-scripts --no-audit --include=dev; npm run build >&2`
	install := children.Spec{Name: "installing the drivers", Path: "sh", Args: []string{"-ec", script, source}}
	if _, err := g.Run(ctx, install, io.Discard); err != nil {
		return err
	}

	for _, driver := range nodeDrivers {
		stdin, turns, inErr := os.Pipe()
		results, stdout, outErr := os.Pipe()
		if err := errors.Join(inErr, outErr); err != nil {
			return err
		}
		spec := children.Spec{
			Name: driver, Path: "node", Args: []string{"node/load.mjs", driver}, Env: cluster.Environment(),
		}
		p, err := g.Attach(spec, stdin, stdout)
		if err = errors.Join(err, stdin.Close(), stdout.Close()); err != nil {
			return err
		}
		context.AfterFunc(ctx, p.Kill) // ends the wait for a result
		r.node[driver] = &nodeProcess{p, turns, json.NewDecoder(results)}
	}
	return nil
}

// workInNode is like work, for a row whose clients are concurrent calls in one Node.js process.
func (row *tableRow) workInNode(connections int, duration time.Duration) (int, error) {
	limit := math.MaxInt
	if tableload.Sells(row.workload) {
		limit = row.stock.seats
	}
	turn := map[string]any{
		"workload":    row.workload,
		"statement":   statements[row.workload],
		"size":        tableSize,
		"nodes":       row.run.doors,
		"connections": connections,
		"callers":     row.clients,
		"seconds":     duration.Seconds(),
		"first":       row.stock.issued.Load(), // the number of the first operation
		"limit":       limit,                   // the number that no operation may have
	}
	if row.onPostgres {
		c := row.run.pool.Config().ConnConfig
		turn["server"] = map[string]any{
			"host": c.Host, "port": c.Port, "user": c.User, "password": c.Password, "database": c.Database,
		}
	}

	var result struct {
		Ops   int64
		Error string
	}
	_ = json.NewEncoder(row.node.turns).Encode(turn) // if this fails, so does the read
	if err := row.node.results.Decode(&result); err != nil {
		return 0, fmt.Errorf("reading from Node.js: %w: %s", err, row.node.LastLogLine())
	}
	if result.Error != "" {
		return 0, errors.New(result.Error)
	}
	if int(row.stock.issued.Add(result.Ops)) == limit {
		return 0, errSoldOut
	}
	return int(result.Ops), nil
}
