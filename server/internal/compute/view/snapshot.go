package view

import (
	"bytes"
	"strings"

	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/txn"
)

// snapshot is the reader of a run at a timestamp. It is not safe for concurrent use.
type snapshot struct {
	txn.Reader
	ahead     txn.Reader // its failures do not fail the run
	keyspaces []string   // nil once the definitions have been read ahead
	memory    procedure.Account
	// known has the first values that Get has read, by keyspace and key, because each operation on a table reads its
	// definition. knownBytes is their size.
	known      map[[2]string][]byte
	knownBytes int
}

// Get answers a repeated read from memory. That is safe, because a snapshot never changes.
func (s *snapshot) Get(keyspace string, key []byte) (value []byte, found bool, err error) {
	if strings.HasSuffix(keyspace, tables.IndexSuffix) && s.keyspaces != nil {
		s.readDefinitions(key)
	}

	if value, ok := s.known[[2]string{keyspace, string(key)}]; ok {
		return bytes.Clone(value), value != nil, nil // the view may modify its copy
	}

	if value, found, err = s.Reader.Get(keyspace, key); err == nil {
		s.remember(keyspace, key, value)
	}
	return value, found, err
}

// readDefinitions reads the definitions of all declared tables in one round. They have the same key, which is the first
// that an operation gets from a keyspace of indexes.
func (s *snapshot) readDefinitions(key []byte) {
	var wanted []txn.Key
	for _, name := range s.keyspaces {
		if strings.HasSuffix(name, tables.IndexSuffix) {
			wanted = append(wanted, txn.Key{Keyspace: name, Key: key})
		}
	}
	s.keyspaces = nil

	values, _ := s.ahead.GetMany(wanted...) // the view may not need a table that is missing or unavailable
	for i, value := range values {
		s.remember(wanted[i].Keyspace, key, value)
	}
}

// remember keeps a value for Get, while all of them fit into the memory that the call has been charged for.
func (s *snapshot) remember(keyspace string, key, value []byte) {
	const entryBytes = 64
	if size := s.knownBytes + entryBytes + len(key) + len(value); size <= procedure.CallBytes {
		s.known[[2]string{keyspace, string(key)}] = bytes.Clone(value)
		s.knownBytes = size
	}
}

// GetMany charges for the values only until the view has them, because a snapshot keeps nothing to validate.
func (s *snapshot) GetMany(wanted ...txn.Key) ([][]byte, error) {
	defer s.memory.Release()
	return s.memory.Meter(fulltx.ReadOnly(s.Reader)).GetMany(wanted...)
}
