package guest

// Change is the argument of a trigger's function: one write of one key. Such a function is an ordinary read-write function or
// procedure in the JSON codec:
//
//	guest.ReadWrite("index", func(_ context.Context, tx guest.Tx, c guest.Change) (any, error) { ... })
type Change struct {
	Key []byte `json:"key"`
	// Value is nil for a delete. An empty value is empty and not nil.
	Value   []byte `json:"value"`
	Deleted bool   `json:"deleted,omitempty"`
	// Previous is the value before the change, if the trigger asks for it. It is nil if there was no record.
	Previous []byte `json:"previous"`
	// Timestamp is when the change was written.
	Timestamp Timestamp `json:"timestamp"`
	// Expires is when the value expires; 0 means never.
	Expires Timestamp `json:"expires,omitempty"`
	// Retried says that the change had become a dead task and was retried. Later changes of the key may have been handled since.
	Retried bool `json:"retried,omitempty"`
	// Truncated says that Previous of a retried change is nil because it was not kept: with Value it had more than 512 KiB.
	Truncated bool `json:"truncated,omitempty"`
}
