package raftstore

import (
	"errors"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/raftstore/engine"
)

// Halt stops the store for good because of a failure that it has not met itself, such as damage that the engine has found
// in the background. The store answers no more requests. Options.OnFatal is called with err, unless the store has failed
// before.
func (s *Store) Halt(err error) { s.fatal(err) }

// failRead stops the store if a read of the engine has failed, and returns the error for the client. A damaged file is
// this store's alone, so the client retries at another replica. Any other error might stop that replica too.
func (s *Store) failRead(err error) error {
	if err == nil {
		return nil
	}
	s.fatal(err)
	if errors.Is(err, engine.ErrCorrupt) {
		return &api.UnavailableError{Reason: err.Error()}
	}
	return err
}
