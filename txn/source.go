//go:build !wasip1

package txn

import _ "embed"

//go:embed txn.go
var source string

// Source returns the source code of this package, which "locus fn new" copies into projects with the guest SDK.
func Source() string { return source }
