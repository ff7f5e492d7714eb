//go:build integration

package oversize

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/internal/structures/txops"
)

// deepArguments are the deepBodies of built-in functions.
var deepArguments = map[string][]string{
	txops.Procedure: {`[{"op":"table.get","table":"t","key":@}]`, `[{"op":"table.put","table":"t","record":{"id":1,"tags":@}}]`},
	txops.ListView:  {`{"table":"t","equal":@}`},
	"locus.query":   {`{"aggregates":@}`},
	"locus.select":  {`{"select":@}`},
}

// builtinRequests calls the built-in functions, which decode their arguments on the node, outside any sandbox.
func builtinRequests(t *testing.T, p plan) iter.Seq[request] {
	p.prepare(t)
	functions, err := p.DB.Functions(t.Context())
	require.NoError(t, err)

	ks := p.DB.Keyspace("k")
	call := func(f client.FunctionInfo, argument []byte) (err error) {
		switch f.Kind {
		case "range", "map":
			_, err = client.NewRangeFunc[json.RawMessage, json.RawMessage](f.Name).Run(t.Context(), ks.Prefix(nil), argument)
			return err
		}
		target := client.Target(ks.Key([]byte("k")))
		if f.Kind == "procedure" || f.Kind == "view" {
			target = ks.Home([]byte("k"))
		}
		if f.Codec == "raw" {
			_, err = client.NewFunc[[]byte, []byte](f.Name, client.Raw).Call(t.Context(), target, argument)
		} else {
			_, err = client.NewFunc[json.RawMessage, json.RawMessage](f.Name).Call(t.Context(), target, argument)
		}
		return err
	}

	shapes := jsonShapes(p.size)
	list := string(binary.AppendUvarint(nil, uint64(p.size))) + repeated("\x00", p.size)
	return func(yield func(request) bool) {
		for _, f := range functions {
			if !strings.HasPrefix(f.Name, "locus.") {
				continue
			}
			arguments := map[string]string{}
			for _, template := range append(deepArguments[f.Name], hole) {
				for shape, value := range shapes {
					if p.everyField || slices.Contains(quickShapes, shape) {
						arguments[shape+" in "+template] = strings.Replace(template, hole, value, 1)
					}
				}
			}
			if f.Name == redis.Function {
				arguments["watched keys"] = "\x00" + list
				arguments["commands"] = "\x00\x00" + list
				arguments["arguments"] = "\x00\x00\x01" + list
			}

			for name, text := range arguments {
				argument := []byte(text)
				if !yield(request{f.Name + ": " + name, len(argument), func() string { return fmt.Sprint(call(f, argument)) }}) {
					return
				}
			}
		}
	}
}
