// Command sessions groups the visits of a web log into sessions, on a node of Locus in this process. A session ends after 30
// minutes without a visit.
//
//	go run ./examples/sessions [FILE]
//
// FILE is in the Common Log Format, or in one that adds fields to it. Without it the command reads a small made-up log. It
// prints the sessions of the ten most frequent visitors, with times in seconds since 1970.
package main

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/internal/tryout"
	"github.com/locuskv/locus/udf"
)

// entry matches the beginning of a line: host, identity, user, [time] and "request". The host is the visitor.
var entry = regexp.MustCompile(`^\s*(\S+)\s+\S+\s+.+?\s\[([^]]+)\]\s+"`)

// parse is the map function. It emits a visit for each line that is well formed.
func parse(_ context.Context, _ any, lines udf.Batch, emit func(map[string]any) error) error {
	for _, line := range lines.All() {
		if m := entry.FindStringSubmatch(string(line)); m != nil {
			// The time has its own offset. With UTC as the location, the node's time zone can't change the result.
			if t, err := time.ParseInLocation("02/Jan/2006:15:04:05 -0700", m[2], time.UTC); err != nil {
				continue
			} else if err := emit(map[string]any{"visitor": m[1], "time": t.Unix()}); err != nil {
				return err
			}
		}
	}
	return nil
}

func sessions(ctx context.Context, db *client.DB) {
	log := tryout.Lines(ctx, db, "log", tryout.File("examples/sessions/data/access.log"))
	// The lines may be in any order: the shuffle brings the visits of each visitor together.
	q := client.Query{Map: "parse", GroupBy: []string{"visitor"}, Aggregates: []string{"count()", "sessions(time, 1800)"}, Top: 10}
	for row, err := range db.QueryRows(ctx, log.All(), q) {
		fmt.Printf("%s: %d visits in %s\n", tryout.Must(row, err)...)
	}
}

func main() { tryout.Run(sessions, udf.Map("parse", parse, udf.Deterministic())) }
