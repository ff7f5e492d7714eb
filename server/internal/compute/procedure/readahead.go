package procedure

import (
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/txn"
)

// readAhead is the set of the rows that a job of an app has read for its next calls. Otherwise each call of a migration
// waits for two requests: the read of its row, and the reservation for the write. The commit validates the rows in any
// case, so a reservation would only make a conflict less likely.
type readAhead map[string]bool

// read reads the homes of calls together. header is the length of a global key's part before the user's key.
func (r readAhead) read(tx txn.Tx, app string, calls []raftstore.ProcedureCall, header int) error {
	keys := make([]txn.Key, len(calls))
	for i, c := range calls {
		keys[i] = txn.Key{Keyspace: app, Key: c.Key[header:]}
		r[string(keys[i].Key)] = true
	}
	_, err := tx.GetMany(keys...)
	return err
}

// Before implements fulltx.Hooks.
func (r readAhead) Before(a *fulltx.Access) error {
	a.Reserve = a.Reserve && (a.Batch || !r[string(a.Key)])
	return nil
}

// After implements fulltx.Hooks.
func (r readAhead) After(_ *fulltx.Access, err error) error { return err }
