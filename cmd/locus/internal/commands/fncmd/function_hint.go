package fncmd

import (
	"strings"

	"github.com/locuskv/locus/udf"
)

// callHint returns what to change in "fn call" for a function of a kind.
func callHint(name, kind, home string, keys keysFlag) string {
	switch {
	case kind == udf.KindRange.String():
		return `use "locus fn run"`
	case kind == udf.KindMap.String():
		return `use "locus fn run --stream"`
	case strings.Contains(name, ":") && (kind == udf.KindProcedure.String() || kind == udf.KindView.String()):
		return "" // it belongs to an app, and needs no flags
	case kind == udf.KindView.String() && len(keys) > 0:
		return "leave out --key, or use --home"
	case kind == udf.KindView.String(), kind == udf.KindProcedure.String() && home != "":
		return ""
	case kind == udf.KindProcedure.String():
		return "use --home, or --partition in a keyspace of partitioned tables"
	case home != "":
		return "use --key instead of --home"
	case kind != udf.KindPure.String() && len(keys) == 0:
		return "add --key"
	}
	return ""
}

// runHint returns what to change in "fn run" for a function of a kind.
func runHint(kind string, stream bool) string {
	switch {
	case kind == udf.KindMap.String() && !stream:
		return "add --stream"
	case kind == udf.KindMap.String(), kind == udf.KindRange.String() && !stream:
		return ""
	case kind == udf.KindRange.String():
		return "leave out --stream"
	case kind == udf.KindProcedure.String():
		return `use "locus fn call --home"`
	case kind == udf.KindPure.String(), kind == udf.KindView.String():
		return `use "locus fn call"`
	}
	return `use "locus fn call --key"`
}
