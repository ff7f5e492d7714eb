// Package listapp is the app whose rows hold lists for "locus check". Its module is written in C, because a node then
// compiles it in milliseconds.
//
// Each function takes an Argument, and returns the numbers that each step has found, as an array of strings.
package listapp

import (
	"bytes"
	"context"
	_ "embed"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/tuple"
)

// The names of the table and of the functions within the app. The name of a function is Append or Read, followed by
// Within or Across.
const (
	Table  = "lists"
	Append = "append"  // a procedure
	Read   = "read"    // a view
	Within = "-within" // the function is confined to Argument.Shard, so it can run in that range
	Across = "-across" // the function may use all shards
)

//go:embed guest/lists.wasm
var module []byte

// Row is a row of the table, which is partitioned by Shard. The module relies on the order of the fields.
type Row struct {
	Name    string `json:"name"`
	Shard   int    `json:"shard"`
	Numbers string `json:"numbers"`
}

// Argument is the argument of every function. Each step reads a row, and then appends the step's Numbers, if any, to
// that row.
type Argument struct {
	Shard int   `json:"shard"` // where the call begins
	Steps []Row `json:"steps"`
}

// Deploy deploys the app under a name, with a range that begins at the shard splitAt, and returns the table.
func Deploy(ctx context.Context, db *client.DB, name string, splitAt int) (*table.Table[Row], error) {
	// The keyspaces are created before the deploy, with their ranges, because a later split would need the permission
	// admin on the whole cluster.
	if err := db.CreateKeyspace(ctx, name+tables.IndexSuffix, client.KeyspaceOptions{Protected: true}); err != nil {
		return nil, err
	}
	o := client.KeyspaceOptions{
		Protected: true,
		Group:     client.GroupRule{Elements: 1},
		SplitAt:   [][]byte{tuple.MustPack(splitAt)},
	}
	if err := db.CreateKeyspace(ctx, name, o); err != nil {
		return nil, err
	}

	// The app's definition is the rest of the line "app" in the module's manifest.
	_, manifest, _ := bytes.Cut(module, []byte("\napp "))
	definition, _, _ := bytes.Cut(manifest, []byte("\n"))
	m := appclient.Module{Code: module, Definition: string(definition)}
	if _, err := appclient.Deploy(ctx, db, name, m, appclient.Options{}); err != nil {
		return nil, err
	}
	return table.Define[Row](name+":"+Table, []string{"shard", "name"})
}
