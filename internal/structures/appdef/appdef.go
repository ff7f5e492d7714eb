// Package appdef has the definition of an app, which the manifest of its module carries as JSON. Deploys, nodes and
// local tests all read it through Parse. The names of its tables and other members do not have the app's name as a
// prefix.
package appdef

import (
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/structures/tables"
)

// App is the definition of an app.
type App struct {
	Tables    []Table    `json:"tables,omitempty"`
	Queues    []string   `json:"queues,omitempty"`
	Counters  []string   `json:"counters,omitempty"`
	Functions []Function `json:"functions"` // every function of the module
	// Migrations are in the order in which they run.
	Migrations []Migration `json:"migrations,omitempty"`
}

// Table defines a table.
type Table struct {
	Name string `json:"name"`
	// Fields gives the key and the indexes their types. Without it, they have their own, and records have any fields.
	Fields tables.Schema  `json:"fields,omitempty"`
	Key    []tables.Field `json:"key"`
	// Partition is the name of the first field of the key, or empty for a table in the reserved partition.
	Partition string         `json:"partition,omitempty"`
	Indexes   []tables.Index `json:"indexes,omitempty"`
	Required  []string       `json:"required,omitempty"`
	TTL       string         `json:"ttl,omitempty"`
}

// Migration names a procedure that is called once for each row of a table, with the row's key as its home.
type Migration struct {
	Name  string `json:"name"`
	Table string `json:"table"`
}

// Function says where and when a function runs.
type Function struct {
	Name string `json:"name"`
	// Partition is the field of the argument whose value names the function's home partition. If the field has no type,
	// Parse gives it that of the tables' partitions. Without a field, the home is the reserved partition.
	Partition tables.Field `json:"partition,omitzero"`
	// Unconfined lets a function with a partition access the whole app.
	Unconfined bool `json:"unconfined,omitempty"`
	// Shared names the tables and counters that a confined function may access outside its partition.
	Shared []string `json:"shared,omitempty"`
	// Internal says that only the app's own functions and its administrators may call the function. Parse sets it for
	// triggers, schedules and migrations.
	Internal bool `json:"internal,omitempty"`
	// Trigger names the table for whose changes the function is called, with their previous values.
	Trigger string `json:"trigger,omitempty"`
	// Existing lets a new trigger begin with the records that the table has.
	Existing bool `json:"existing,omitempty"`
	// Schedule is the cron expression of the times at which the function is called.
	Schedule string `json:"schedule,omitempty"`
}

// Spec returns the definition that package tables stores.
func (t Table) Spec() tables.Spec {
	return tables.Spec{
		Schema: t.Fields, Key: t.Key, Indexes: t.Indexes, Required: t.Required, TTL: t.TTL,
		Protected: true, Colocated: t.Partition == "",
	}
}

// Table returns the table with a name, or nil.
func (a *App) Table(name string) *Table {
	for i := range a.Tables {
		if a.Tables[i].Name == name {
			return &a.Tables[i]
		}
	}
	return nil
}

// Function returns the function with a name, or nil.
func (a *App) Function(name string) *Function {
	for i := range a.Functions {
		if a.Functions[i].Name == name {
			return &a.Functions[i]
		}
	}
	return nil
}

// Migrates reports whether a function is a migration.
func (a *App) Migrates(function string) bool { return a.MigratedBy(function) != "" }

// MigratedBy returns the name of a migration's table, or "" if the function is no migration.
func (a *App) MigratedBy(function string) string {
	if i := slices.IndexFunc(a.Migrations, func(m Migration) bool { return m.Name == function }); i >= 0 {
		return a.Migrations[i].Table
	}
	return ""
}

// Confined reports whether the function can access only its partition, the app's queues, and what it shares.
func (f *Function) Confined() bool { return f.Partition.Name != "" && !f.Unconfined }

// partitionType infers the type of the field of an argument that names a partition. It takes the type from the tables
// whose partition field has the same name or, if there are none, from all tables with partitions.
func (a *App) partitionType(field string) (string, error) {
	for _, anyName := range []bool{false, true} {
		found := ""
		for _, t := range a.Tables {
			matches := anyName || t.Partition == field
			if t.Partition == "" || !matches {
				continue
			}
			if found != "" && found != t.Key[0].Type {
				return "", fmt.Errorf(
					"the tables have partitions of different types, so write the type, as in %q", field+":"+found)
			}
			found = t.Key[0].Type
		}
		if found != "" {
			return found, nil
		}
	}
	return "", errors.New("no table has a partition")
}
