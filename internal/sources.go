// Package internal embeds the source of the shared packages that the Go guest SDK imports, so that "locus fn new" can copy
// them into a project. These packages must import only each other and the standard library.
package internal

import "embed"

// Sources has a directory for each package.
//
//go:embed columns/*.go exactjson/*.go hlc/*.go invariant/*.go packed/*.go
var Sources embed.FS
