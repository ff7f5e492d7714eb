package redisdoor

import (
	"context"
	"encoding/json"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
)

// fcall calls a function of the cluster: FCALL name 1 key argument, or FCALL name 0 argument for one that touches no key.
func fcall(c *conn, args [][]byte, a *redis.Answer) error { return c.callFunction(args, a, false) }

// fcallRO refuses functions that write.
func fcallRO(c *conn, args [][]byte, a *redis.Answer) error { return c.callFunction(args, a, true) }

func (c *conn) callFunction(args [][]byte, a *redis.Answer, readOnly bool) error {
	n, ok := redis.ParseInt(args[2])
	switch {
	case !ok:
		return redis.Error("ERR Bad number of keys provided")
	case n < 0:
		return redis.Error("ERR Number of keys can't be negative")
	case n > int64(len(args)-3):
		return redis.Error("ERR Number of keys can't be greater than number of args")
	case n > 1:
		return redis.Error("ERR a function is called on one key; it may use all keys of the group")
	}
	if err := c.abandoned(); err != nil {
		return err
	}
	ctx := context.Background()
	db, release, err := c.d.o.Client.Acquire(ctx, c.caller)
	if err != nil {
		return err
	}
	defer release()
	target := client.Target(db)
	if n == 1 {
		target = db.Keyspace(c.d.o.Keyspace).Key(args[3])
	}
	var opts []client.CallOption
	if readOnly {
		opts = append(opts, client.DryRun())
	}
	r, err := client.NewFunc[json.RawMessage, json.RawMessage](string(args[1])).Do(ctx, target, argumentOf(args[3+n:]), opts...)
	switch {
	case err != nil:
		return err
	case len(r.Writes) > 0 || len(r.Messages) > 0:
		return redis.Error("ERR Can not execute a script with write flag using *_ro command.")
	}
	addJSON(a, r.Value)
	return nil
}

// argumentOf makes the argument of a function: null without any, and an array of several. What is JSON stays as it is, and
// all else becomes a text.
func argumentOf(args [][]byte) json.RawMessage {
	values := make([]json.RawMessage, len(args))
	for i, arg := range args {
		values[i] = arg
		if !json.Valid(arg) {
			values[i], _ = json.Marshal(string(arg)) // a text can't fail
		}
	}
	switch len(values) {
	case 0:
		return json.RawMessage("null")
	case 1:
		return values[0]
	}
	list, _ := json.Marshal(values) // they are valid
	return list
}

// addJSON adds the result of a function: null, texts and integers as such, and all else as JSON.
func addJSON(a *redis.Answer, result json.RawMessage) {
	text := ""
	n, isInt := redis.ParseInt(result)
	switch {
	case string(result) == "null":
		a.Null()
	case isInt:
		a.Int(n)
	case len(result) > 0 && result[0] == '"' && json.Unmarshal(result, &text) == nil:
		a.Text(text)
	default:
		a.Bulk(result)
	}
}
