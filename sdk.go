// Package locus has only the source code of the packages that WebAssembly procedures share with clients. Programs begin
// with package client, and functions with udf or udf/guest.
package locus

import (
	"embed"
	"io/fs"
)

//go:embed lock/*.go queue/*.go table/*.go tuple/*.go
//go:embed internal/record/columns/*.go internal/text/duration/*.go internal/text/exactjson/*.go internal/hlc/*.go internal/base/invariant/*.go
//go:embed internal/text/rawjson/*.go internal/text/datetime/*.go
//go:embed internal/structures/lockqueue/*.go internal/record/packed/*.go internal/structures/queuefmt/*.go internal/structures/tables/*.go
//go:embed internal/structures/undolog/*.go internal/base/wire/*.go internal/structures/appfmt/*.go internal/structures/fulltx/*.go
var sources embed.FS

// GuestSources returns the files of the packages outside udf and txn that "locus fn new" copies into a Go project. Except
// for their tests and the files with the constraint !wasip1, they import only each other, txn and the standard library.
func GuestSources() fs.FS { return sources }
