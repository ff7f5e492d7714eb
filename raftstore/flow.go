package raftstore

import "github.com/locuskv/locus/raftstore/raftlog"

// FlowOptions configure how a store slows its writers.
type FlowOptions struct{}

type flowControl struct{}

func (s *Store) openFlow() error { return nil }

func (s *Store) tickFlow() {}

func (s *Store) reclaimRecords() []raftlog.StoreRecord { return nil }
