//go:build integration

package tablemodel

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// layout says where a table is stored, and which parts of it the steps use.
type layout struct {
	name      string
	table     string
	colocated bool
	local     bool // all indexes are local
	global    bool // the second index is global
	confined  bool // each step stays in one partition, and reads no global index
}

// The number of layouts has no common divisor with that of the types, so 40 seeds have all combinations.
var layouts = []layout{
	{name: "plain", table: "model"},
	{name: "colocated", table: "box:rows", colocated: true},
	{name: "partitioned", table: "box:rows", global: true},
	{name: "confined", table: "box:rows", confined: true, local: true},
	{name: "confined with global indexes", table: "box:rows", confined: true, global: true},
}

// inOneKeyspace reports whether no step needs the keyspace of the indexes.
func (l layout) inOneKeyspace() bool { return l.colocated || l.local }

// scenario has the steps that all paths run for a seed. Unlike those of generate, they include misuse, and each is one
// transaction wherever there are transactions.
type scenario struct {
	layout
	seed    uint64
	keyType string
	steps   []step
}

func (s scenario) String() string {
	return fmt.Sprintf("seed %d (%s, %s)", s.seed, s.layout.name, s.keyType)
}

func newScenario(seed uint64) scenario {
	l := layouts[seed%uint64(len(layouts))]
	keyType := fieldTypes[seed%uint64(len(fieldTypes))]
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1)), layout: l, size: 20}
	if seed%3 == 1 {
		g.size = 140 // more than a page of the SDKs' scans
	}
	g.Key = []field{{name: "k", kind: keyType}, id}
	if seed%10 < 2 {
		g.Key = []field{id}
	}
	g.define(int(seed))

	for range g.size / 10 {
		g.addCall(10, func() op { return op{Op: "put", Record: g.row()} })
	}
	for i := range 8 {
		g.addCall(6, g.anyOperation)
		g.addCall(6, g.anyRead)
		g.addCall(2, []func() op{g.loop, g.replace, g.loop, g.misusedWrite}[i%4])
		if i%3 == 1 { // what a node has derived from the definition must not outlive it
			indexes := append(slices.Clip(g.Indexes), g.newIndex(g.candidate()))
			g.add(false, op{Op: "define", Definition: &definition{g.Key, indexes, l.colocated}})
		}
	}
	for _, x := range append([]index{{}}, g.Indexes...) {
		g.partition = nil
		g.add(false, op{Op: "scan", Selection: &selection{Index: x.Name}, Page: pick(g, 0, 50)})
	}
	return scenario{layout: l, seed: seed, keyType: keyType.name, steps: g.steps}
}

// addCall adds a step with n operations, of which half have an unusual form.
func (g *generator) addCall(n int, next func() op) {
	if g.confined {
		g.partition = nil
		g.partition = g.values(g.Key[:1])[0]
	}
	ops := several(n, next)
	for i := range ops {
		ops[i].Form = pick(g, 0, g.IntN(1_000_000))
	}
	g.add(false, ops...)
}

func (g *generator) anyOperation() op {
	return pick(g, g.write, g.write, g.write, g.anyRead)()
}

func (g *generator) anyRead() op {
	return pick(g, g.get, g.get, g.get, g.scan, g.scan, g.count, g.limited, g.misusedRead)()
}

func (g *generator) replace() op {
	return op{Op: "replace_fields", Key: g.values(g.Key), Set: g.members()}
}

// limited returns a scan or a count with a limit.
func (g *generator) limited() op {
	o := pick(g, g.scan, g.count)()
	o.Page = 0
	o.Selection.Limit = pick(g, 1, 2, 10, 101)
	return o
}

// wrongKey returns a primary key with too many values, or with a value of another type.
func (g *generator) wrongKey() []raw {
	key := g.values(g.Key)
	if g.oneIn(3) {
		return append(key, raw("1"))
	}
	key[len(key)-1] = pick(g, raw(`"seven"`), raw("1.5"), raw("true"), raw("null"))
	return key
}

func (g *generator) misusedRead() op {
	partition := g.values(g.Key)[:len(g.Key)-1]
	o := pick(g,
		op{Op: "get", Key: g.wrongKey()},
		op{Op: "get", Index: "unknown", Key: g.values(g.Key)},
		op{Op: "get_many", Keys: [][]raw{g.values(g.Key), g.wrongKey()}},
		op{Op: "count", Selection: &selection{Index: "unknown", Equal: partition}},
		op{Op: "scan", Selection: &selection{Equal: g.wrongKey()}},
		op{Op: "scan", Selection: &selection{Equal: partition, Cursor: pick(g, "*", "AAAAAAAAAAAAAAAA")}},
		op{Op: "scan", Selection: &selection{Equal: partition, From: raw("1"), After: raw("2")}},
		op{Op: "scan", Selection: &selection{Equal: g.values(g.Key), From: raw("1")}},
		op{Op: "scan", Selection: &selection{Equal: partition}, Page: 5001},
	)
	o.Misuse = true
	return o
}

func (g *generator) misusedWrite() op {
	record := g.row()
	record["id"] = pick(g, raw(`"seven"`), raw("1.5"))
	delete(record, "ID")
	o := pick(g,
		op{Op: pick(g, "insert", "put"), Record: record},
		op{Op: "delete", Key: g.wrongKey()},
		op{Op: "update", Key: g.wrongKey(), Set: g.members()},
	)
	o.Misuse = true
	return o
}
