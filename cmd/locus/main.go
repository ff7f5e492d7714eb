package main

import (
	"context"
	"os"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

func main() {
	cli.Exit(run(context.Background(), os.Args[1:], cli.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv}))
}
