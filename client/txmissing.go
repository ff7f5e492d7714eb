package client

import (
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// A run that commits nothing holds no locks. To prove that the records it has not found were all missing at one moment, it
// needs their history (rule T14).

// noteMissing records the timestamp at which a get has found no record of a global key.
func (tx *Tx) noteMissing(key []byte, resp *locuspb.Response) {
	if resp.GetGet().GetFound() {
		return
	}
	if tx.missingAt == nil {
		tx.missingAt = make(map[string]Timestamp)
	}
	tx.missingAt[string(key)] = Timestamp(resp.Timestamp)
}

// readAssumed gives a timestamp to those of the run's keys that were only assumed, or proposed, to be missing. One that has a
// record gets none, which fails the check.
func (tx *Tx) readAssumed(got [][]byte) error {
	assumed := slices.DeleteFunc(slices.Clone(got), func(key []byte) bool {
		return tx.got[string(key)].Value != nil || tx.missingAt[string(key)] != 0
	})
	answers, err := tx.db.answersTo(tx.ctx, gets(tx.ctx, assumed, nil, withoutValues))
	for i, resp := range answers {
		tx.noteMissing(assumed[i], resp)
	}
	return err
}

// cameAndWent returns a global key that was written after the run had found it missing, or nil. now has the answers for the
// keys in got at the timestamp of the check, which has found no difference.
func (tx *Tx) cameAndWent(got [][]byte, now []*locuspb.Response, at Timestamp) ([]byte, error) {
	var periods []period
	var read []keys.Span
	for i, key := range got {
		span := keys.KeySpan(key)
		read = append(read, span)
		if !now[i].GetGet().GetFound() {
			periods = append(periods, period{span, tx.missingAt[string(key)], Timestamp(now[i].Timestamp)})
		}
	}
	for _, s := range tx.scans {
		if !s.span.Empty() {
			read = append(read, s.span)
			periods = append(periods, period{s.span, s.at, at})
		}
	}
	periods = slices.DeleteFunc(periods, period.empty)
	if len(periods) == 0 {
		return nil, nil
	}

	// A snapshot of one range is linearizable.
	first, known := tx.db.driver.RangeOf(read[0].Start)
	if known && !slices.ContainsFunc(read, func(s keys.Span) bool { return !first.ContainsSpan(s) }) {
		return nil, nil
	}
	periods, err := tx.db.untilNow(tx.ctx, periods)
	if err != nil {
		return nil, err
	}
	return tx.db.changedIn(tx.ctx, periods)
}
