package client

import "github.com/locuskv/locus/api/locuspb"

// noteTurn records how long the run has waited for a key, if the response shows that the key is contended.
func (tx *Tx) noteTurn(c claim, g *locuspb.GetResponse) {
	if !g.GetReserved() || c.always && g.WaitedUs == 0 {
		return
	}
	if tx.waited == nil {
		tx.waited = make(map[string]int64)
	}
	tx.waited[string(c.key)] = g.WaitedUs
}

// chooseAnchor moves one write to the front, so that its key needs no lock. That is the first key that is only added
// to, or else the most contended one. Without either, the first write stays. The order of the writes names the anchor,
// because nodes before cluster version 8 do not know TransactRequest.anchor.
//
// Every copy of a commit must go to the same range, which alone has its outcome (rule B5). So this is called once, before
// the first send. A later run is another command and may choose differently, except in a procedure, whose runs are all
// anchored at its home (rule T24).
func (tx *Tx) chooseAnchor() {
	all := tx.request.Mutations
	best, most := 0, int64(0)
	for i, m := range all {
		if _, added := tx.adds[string(m.Key)]; added {
			best = i
			break
		}
		waited, contended := tx.waited[string(m.Key)]
		if _, conflicted := tx.t.busy[string(m.Key)]; (contended || conflicted) && waited+1 > most {
			best, most = i, waited+1
		}
	}
	all[0], all[best] = all[best], all[0] // each key has one mutation, so their order means nothing else
}
