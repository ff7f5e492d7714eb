// Command wordcount prints the ten most frequent words of a text, on a node of Locus in this process.
//
//	go run ./examples/wordcount [FILE]
//
// Without a file it reads the repository's LICENSE.
package main

import (
	"bytes"
	"context"
	"fmt"
	"regexp"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/internal/tryout"
	"github.com/locuskv/locus/udf"
)

// word matches letters and digits, with apostrophes between them.
var word = regexp.MustCompile(`[\pL\pM\pN]+(['’][\pL\pM\pN]+)*`)

// words is the map function. It runs on the nodes that have the lines.
func words(_ context.Context, _ any, lines udf.Batch, emit func(string) error) error {
	for _, line := range lines.All() {
		for _, w := range word.FindAll(bytes.ToLower(line), -1) {
			if err := emit(string(w)); err != nil {
				return err
			}
		}
	}
	return nil
}

func count(ctx context.Context, db *client.DB) {
	text := tryout.Lines(ctx, db, "text", tryout.File("LICENSE"))
	// Each output of the map function is the value of a record. Without Aggregates, a query counts the records of each group.
	for row, err := range db.QueryRows(ctx, text.All(), client.Query{Map: "words", GroupBy: []string{"value"}, Top: 10}) {
		fmt.Printf("%s: %d\n", tryout.Must(row, err)...)
	}
}

func main() { tryout.Run(count, udf.Map("words", words, udf.Deterministic())) }
