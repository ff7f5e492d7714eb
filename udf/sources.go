package udf

import (
	"embed"
	"io/fs"
)

//go:embed guest internal/shape internal/coder internal/memstore internal/rows internal/colbatch
var sources embed.FS

// GuestSources returns the source code of the guest SDKs, with paths relative to this directory: guest (which
// includes the other languages and guesttest) and the internal packages in this directory that it imports. The
// sources are embedded in the binary, so that "locus fn new" can create a project without a copy of the Locus repository.
// The shared packages that the Go SDK also imports are in locus.GuestSources.
func GuestSources() fs.FS { return sources }
