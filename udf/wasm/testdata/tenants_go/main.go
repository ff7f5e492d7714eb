// Command tenants_go is an app whose views keep data in the memory of their instance.
package main

import (
	"context"
	"math/rand/v2"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest/app"
)

type argument struct {
	Tenant string `json:"tenant"`
}

var (
	_        = app.NewTable[argument]("rows", app.Definition{Key: []string{"tenant"}, Partition: "tenant"})
	previous string
)

func init() {
	confined := app.Options{Partition: "tenant"}
	app.View("previous", confined, func(_ context.Context, _ txn.Reader, in argument) (string, error) {
		kept := previous
		previous = in.Tenant
		return kept, nil
	})
	app.View("draw", confined, func(context.Context, txn.Reader, argument) (uint64, error) { return rand.Uint64(), nil })

	// The order of these differs between instances.
	for name := range map[string]bool{"a": true, "b": true, "c": true, "d": true} {
		app.View(name, confined, func(context.Context, txn.Reader, argument) (string, error) { return name, nil })
	}
}

func main() {}
