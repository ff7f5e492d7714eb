//go:build !wasip1

package bare

import "github.com/locuskv/locus/txn"

// importedTx returns nil, because only a WebAssembly module has imports.
func importedTx(*Tx) txn.Tx { return nil }

// Do needs the import tx_do, and fails outside WebAssembly.
func Do([]byte) (answer []byte, refused bool, err error) {
	return nil, false, Error(0, `an app runs only as WebAssembly: test it with "locus fn test"`)
}
