package raftstore

import (
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/rowcache"
)

// rowsAt has what a read of a range's newest data needs to use the store's row cache (rule D4).
type rowsAt struct {
	// at is a sequence of the store at which the range has the same data as at its visible sequence. 0: the read does
	// not use the cache.
	at ids.Seq
	// gen identifies the lineage of the range's applied state.
	gen uint64
	// fill: rows that are read from the engine are added to the cache, because this replica is the leaseholder.
	fill bool
}

// rowsAt returns the cache position for a read of the newest data. published must be a value of Store.published that
// was read before s. All entries of the range up to it are visible, so the range has no entry between its visible
// sequence and published.
func (s *replicaState) rowsAt(published ids.Seq) rowsAt {
	return rowsAt{at: max(s.visible, published), gen: s.gen, fill: s.leaseholder}
}

// get reads one key at seq, from the cache if it has the row. The value may share memory with the buffer that the
// engine returned.
func (s *Store) get(key []byte, seq ids.Seq, rows rowsAt) (engine.Value, bool, error) {
	if rows.at != 0 {
		if row, ok := s.rows.Get(key, rows.gen, rows.at); ok {
			return engine.Value{Timestamp: row.Timestamp, Expires: row.Expires, Data: row.Value}, row.Found, nil
		}
	}
	s.yield()
	raw, version, found, err := s.engine.Get(storefmt.DataKey(key), seq)
	if err != nil {
		return engine.Value{}, false, err
	}
	var v engine.Value
	if found {
		if v, err = engine.ParseValue(raw); err != nil {
			return engine.Value{}, false, err
		}
	}
	s.yield()
	if rows.at != 0 && rows.fill {
		s.rows.Fill(key, rows.gen, rows.at, rowcache.Row{Found: found, Value: v.Data, Timestamp: v.Timestamp, Expires: v.Expires}, version)
	}
	return v, found, nil
}

// applyRows updates the row cache with the writes of accepted entries, which are in the engine and not yet visible. On
// the leaseholder the cache also keeps rows that it did not have before, so that the next read of a written key need
// not go to the engine.
func (s *Store) applyRows(outcomes []outcome) {
	for i := range outcomes {
		o := &outcomes[i]
		if !o.accepted {
			continue
		}
		keep := o.r.rowCacheGen()
		if o.entry.Sweep != nil {
			keep = 0 // an expiry does not make a read of its key likely
		}
		for later, part := range o.entry.Parts() {
			for j := range part.Data {
				w := &part.Data[j]
				row := rowcache.Row{}
				if !w.Delete {
					row = rowcache.Row{Found: true, Value: w.Value, Timestamp: part.Timestamp(w), Expires: w.Expires}
				}
				s.rows.Apply(o.seq-ids.Seq(later), w.Key, row, keep)
			}
		}
	}
}

// rowCacheGen returns the lineage under which newly written rows are added to the cache; 0 on followers, where none are
// added. If the lineage ends right after the call, rows under it are never found.
func (r *Replica) rowCacheGen() uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if !r.mu.state.leaseholder {
		return 0
	}
	return r.mu.state.gen
}

// getCached answers a linearizable get on the caller's goroutine, if this replica has a lease and the cache has the
// row. It takes all state in one critical section (rule D1). If it returns false, the get must take the ordinary path.
func (r *Replica) getCached(req *locuspb.Request, key []byte) (*locuspb.Response, bool) {
	s := r.store
	if s.rows == nil || s.opts.Reads != ReadLease {
		return nil, false
	}
	published := ids.Seq(s.published.Load())
	token := hlc.Timestamp(req.Token)
	r.mu.RLock()
	st := &r.mu.state
	ok := st.leased(req.Witness, &s.opts) && req.BoundsEpoch == st.desc.Epoch.Bounds && st.desc.Span.Contains(key) &&
		(token <= st.applied.TS || st.committed <= st.applied.Index) && st.locks.Exclusive(key) == nil
	rows, at := st.rowsAt(published), st.applied.TS
	r.mu.RUnlock()
	if !ok {
		return nil, false
	}
	row, ok := s.rows.Get(key, rows.gen, rows.at)
	if !ok || (row.Expires != 0 && (!s.clock.Anchored() || row.Expires <= s.clock.Now())) {
		return nil, false // if it has expired by the clock, the log decides (rule C7)
	}
	if invariant.Enabled && row.Timestamp > at {
		invariant.Fail("range %s: a get at %s finds a cached row from %s (D4)", r.id, at, row.Timestamp)
	}
	r.leaseUsed()
	s.metrics.reads.Add(1)
	m := &struct { // one allocation instead of three
		answer locuspb.Response
		result locuspb.Response_Get
		get    locuspb.GetResponse
	}{}
	m.answer.Timestamp = uint64(at)
	m.answer.Result = &m.result
	m.result.Get = &m.get
	setGet(&m.get, row.Found, row.Value, row.Timestamp, row.Expires)
	return &m.answer, true
}

func getResponse(found bool, value []byte, ts, expires hlc.Timestamp) *locuspb.GetResponse {
	m := &locuspb.GetResponse{}
	setGet(m, found, value, ts, expires)
	return m
}

func setGet(m *locuspb.GetResponse, found bool, value []byte, ts, expires hlc.Timestamp) {
	if found {
		m.Found = true
		m.Value = value
		m.Timestamp = uint64(ts)
		m.Expires = uint64(expires)
	}
}
