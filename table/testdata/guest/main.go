// Command guest is a WebAssembly procedure that uses a table.
package main

import (
	"context"

	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
)

type user struct {
	ID    int    `json:"id"`
	Email string `json:"email"`
	City  string `json:"city"`
}

var users = table.MustDefine[user]("in-wasm", []string{"id"},
	table.Index{Name: "by-email", Fields: []string{"email"}, Unique: true},
	table.Index{Name: "by-city", Fields: []string{"city"}})

func init() { guest.Procedure("wasm", move, guest.Keyspaces(users.Keyspaces()...)) }

func main() {}

// move stores a user, and returns all users of the same city.
func move(_ context.Context, tx txn.Tx, u user) ([]user, error) {
	if err := users.Put(tx, u); err != nil {
		return nil, err
	}
	page, err := users.List(tx, table.Query{Index: "by-city", Equal: []any{u.City}, Reverse: true})
	return page.Records, err
}
