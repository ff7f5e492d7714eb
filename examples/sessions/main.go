// Command sessions groups the visits of a web log into sessions, on a node of Locus in this process. A session ends after 30
// minutes without a visit.
//
//	go run ./examples/sessions [FILE]
//
// FILE is in the Common Log Format, or in one that adds fields to it. Without it the command reads a small made-up log.
//
//	lines --parse, shuffle--> VISITOR/visit/TIME/LINE --divide, by group--> VISITOR/session/START --query--> sums
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/internal/tryout"
	"github.com/locuskv/locus/udf"
)

// entry matches the beginning of a line: host, identity, user, [time] and "request". The host is the visitor.
var entry = regexp.MustCompile(`^\s*([^\s/]{1,255})\s+\S+\s+.+?\s\[([^]]+)\]\s+"`)

// parse is the map function. It emits a visit for each line that is well formed.
func parse(_ context.Context, _ any, lines udf.Batch, emit func(map[string]any) error) error {
	for number, line := range lines.All() {
		if m := entry.FindStringSubmatch(string(line)); m != nil {
			// The time has its own offset. With UTC as the location, the node's time zone can't change the result.
			if t, err := time.ParseInLocation("02/Jan/2006:15:04:05 -0700", m[2], time.UTC); err != nil || t.Unix() < 0 {
				continue
			} else if err := emit(map[string]any{"visitor": m[1], "time": t.Unix(), "line": string(number)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// divide is called once for each visitor, on the node that has the visits. It reads them in the order of time, and writes a record
// for each session. The argument is the pause that ends a session, in seconds. A call may write 2 MiB, which is about 25,000
// sessions of one visitor.
func divide(_ context.Context, tx udf.Tx, pause int64) (any, error) {
	type session struct{ start, end, visits int64 }
	var sessions []session
	for visits, err := range tx.Scan(udf.PrefixSpan(fmt.Appendf(nil, "%svisit/", tx.Call().Key))) {
		if err != nil {
			return nil, err
		}
		for _, value := range visits.All() {
			var v struct{ Time int64 }
			if err := json.Unmarshal(value, &v); err != nil {
				return nil, err
			}
			if len(sessions) == 0 || v.Time-sessions[len(sessions)-1].end >= pause {
				sessions = append(sessions, session{start: v.Time})
			}
			s := &sessions[len(sessions)-1]
			s.end, s.visits = v.Time, s.visits+1
		}
	}
	for _, s := range sessions {
		key := fmt.Appendf(nil, "%ssession/%012d", tx.Call().Key, s.start)
		if err := tx.Put(key, fmt.Appendf(nil, `{"visits":%d,"seconds":%d}`, s.visits, s.end-s.start)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func summarize(ctx context.Context, db *client.DB) {
	log := tryout.Lines(ctx, db, "log", tryout.File("examples/sessions/data/access.log"))
	// The keys of one visitor are a group, which stays on one node. The line's number keeps two visits of one second apart.
	visitors := tryout.Keyspace(ctx, db, "visitors", client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}})
	parsed := tryout.Finish(ctx, tryout.Must(db.QueryInto(ctx, log.All(), client.Query{Map: "parse"}, visitors, "{visitor}/visit/{time:012}/{line}")))
	divided := tryout.Finish(ctx, tryout.Must(client.NewFunc[int64, any]("divide").Apply(ctx, visitors.All(), 30*60, client.ByGroup())))
	lines := tryout.Must(db.Query(ctx, log.All(), client.Query{})).Records
	fmt.Printf("%d visits of %d visitors; lines not in the Common Log Format: %d\n", parsed.Visited, divided.Visited, lines-parsed.Visited)

	for row, err := range db.QueryRows(ctx, visitors.All(), client.Query{
		Key: "visitor/kind", Where: "kind == 'session'",
		GroupBy: []string{"visitor"}, Aggregates: []string{"count()", "sum(visits)", "sum(seconds)"}, Top: 10,
	}) {
		fmt.Printf("%s: sessions %d, visits %d, seconds %d\n", tryout.Must(row, err)...)
	}
}

func main() {
	tryout.Run(summarize, udf.Map("parse", parse, udf.Deterministic()), udf.ReadWrite("divide", divide))
}
