package rewind_test

import (
	"context"
	"fmt"
	"log"

	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/rewind"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// A wrong delete is undone, and a record that was written since is kept.
func ExampleApply() {
	ctx := context.Background()
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	ks := cluster.DB.Keyspace("default")
	before := must(ks.Put(ctx, []byte("user/ann"), []byte("Ann")))
	must(ks.Delete(ctx, []byte("user/ann")))
	must(ks.Put(ctx, []byte("user/bob"), []byte("Bob")))

	r := must(rewind.Apply(ctx, cluster.DB, rewind.Options{Keyspace: "default", Prefix: []byte("user/"), At: before, OnlyMissing: true}))
	fmt.Printf("put back %s, kept %s\n", r.PutBack.Examples, r.Kept.Examples)
	// Output: put back [user/ann], kept [user/bob]
}
