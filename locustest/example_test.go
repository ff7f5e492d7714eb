package locustest_test

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
)

func ExampleStart() {
	ctx := context.Background()
	square := udf.Pure("square", func(_ context.Context, n int) (int, error) { return n * n, nil })
	c, err := locustest.Start(ctx, locustest.Functions(square))
	if err != nil {
		panic(err)
	}
	defer c.Close()

	fmt.Println(client.NewFunc[int, int]("square").Call(ctx, c.DB, 7))
	// Output: 49 <nil>
}
