package txops

import (
	"bytes"
	"encoding/json"

	"github.com/locuskv/locus/txn"
)

// Refused is the code of the function error with which Procedure reports a *Refusal. Its message is the refusal as JSON.
const Refused = 1

// DoList is DoAll for the argument and the result of Procedure, which are JSON arrays. Its codec is raw, so that records
// keep their text.
func DoList(tx txn.Tx, list []byte) ([]byte, error) {
	var ops []Op
	if err := Parse(list, &ops); err != nil {
		return nil, err
	}
	results, err := DoAll(tx, ops)
	if err != nil {
		return nil, err
	}
	return joined(results), nil
}

func joined(values []json.RawMessage) []byte {
	list := append(make([]byte, 0, 8), '[')
	for _, v := range values {
		list = append(append(list, v...), ',')
	}
	return append(bytes.TrimSuffix(list, []byte{','}), ']')
}
