//go:build !wasip1

package bare

import "github.com/locuskv/locus/txn"

// importedTx returns nil, because only a WebAssembly module has imports.
func importedTx(*Tx) txn.Tx { return nil }
