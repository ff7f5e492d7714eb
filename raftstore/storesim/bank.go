package storesim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/testutil/ophistory"
)

const (
	tellers          = 4
	tellerOperations = 80
	openingBalance   = 1000
)

// bank has accounts and lists all over the key space, on which tellers run transactions (tellers.go). The accounts must have the
// same sum at every timestamp, each read must show what the stores have applied as of its timestamp, and the history of the lists
// must be strictly serializable. In the end no lock may be left (rules T1 to T15).
type bank struct {
	r               *run
	accounts, lists [][]byte
	opened          hlc.Timestamp // from which all accounts exist
	busy            int           // tellers and single operations that have not ended
	// Tellers work until rushUntil, and then wait for nextRush.
	rushUntil, nextRush time.Duration
	numbers             uint64
	history             []ophistory.Transaction
	commits             []hlc.Timestamp
	seen                []sighting
}

// sighting is the version of a key that a read as of a timestamp has shown; 0: no record.
type sighting struct {
	key         string
	at, version hlc.Timestamp
	who         string
}

func (r *run) startBank() error {
	b := &bank{r: r, busy: tellers}
	for i := range r.Keys {
		b.lists = append(b.lists, layout.Encode(fmt.Appendf(nil, "key-%02d-list0", i)))
		for k := range 2 {
			b.accounts = append(b.accounts, layout.Encode(fmt.Appendf(nil, "key-%02d-account-%d", i, k)))
		}
	}
	// A transaction over all ranges could starve: the simulated stores have so little room for uncommitted entries that
	// they drop the locks of each attempt while the unlocks of the previous one are in flight.
	for _, key := range b.accounts {
		write := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{balance(key, openingBalance)}}
		resp, err := r.do(&locuspb.Request{Op: &locuspb.Request_Write{Write: write}})
		if err != nil {
			return err
		}
		b.opened = max(b.opened, hlc.Timestamp(resp.Timestamp))
	}
	r.c.bank = b
	for i := range tellers {
		(&teller{bank: b, cl: NewClient(r.c, 9000+i, 0, 0, nil, nil), left: tellerOperations, process: i}).rest()
	}
	return nil
}

func (b *bank) isList(key []byte) bool { return bytes.HasSuffix(key, []byte("-list0")) }

// saw records a read of a key, if that is the bank's.
func (b *bank) saw(key []byte, at, version hlc.Timestamp, who string) {
	if b.isList(key) || slices.ContainsFunc(b.accounts, func(a []byte) bool { return bytes.Equal(a, key) }) {
		b.seen = append(b.seen, sighting{string(key), at, version, who})
	}
}

// sawSpan records what a read of a span has shown of the bank's keys, which may be nothing.
func (b *bank) sawSpan(span keys.Span, at hlc.Timestamp, records map[string]snapshotRead, who string) {
	if b == nil {
		return
	}
	for _, key := range slices.Concat(b.accounts, b.lists) {
		if span.Contains(key) {
			b.saw(key, at, records[string(key)].ts, who)
		}
	}
}

// audit scans a page of the accounts, in either direction: linearizably, at one of the last commits, or just below it.
func (t *teller) audit() {
	w := t.r.c.W
	first := w.Rand.IntN(len(t.accounts))
	span := keys.Span{Start: t.accounts[first], End: keys.Next(t.accounts[first+w.Rand.IntN(len(t.accounts)-first)])}
	scan := &locuspb.ScanRequest{Span: api.SpanToProto(span), Reverse: w.Chance(0.5), Limit: uint64(w.Rand.IntN(4)), MaxBytes: uint64(100 * w.Rand.IntN(3))}
	req := &locuspb.Request{Op: &locuspb.Request_Scan{Scan: scan}}
	if n := len(t.commits); n > 0 && w.Chance(0.7) {
		req.Consistency = at(t.commits[n-1-w.Rand.IntN(min(n, 3))] - hlc.Timestamp(w.Rand.IntN(2)))
	}
	t.cl.submit(clientcore.Op{Request: req}, func(d clientcore.Done) {
		defer t.rest()
		if d.Err != nil {
			return
		}
		page, read := d.Response.GetScan(), d.Covered
		records, last, err := recordsOf(page.Batches, scan.Reverse)
		if err != nil {
			t.r.c.violate(err)
			return
		}
		edge, beyond := &read.End, keys.Next(last)
		if scan.Reverse {
			edge, beyond = &read.Start, last
		}
		if len(page.Resume) > 0 {
			*edge = page.Resume
		} else if scan.Limit > 0 && page.Records == scan.Limit {
			*edge = beyond
		}
		t.sawSpan(read, hlc.Timestamp(page.ReadTimestamp), records, "an audit")
	})
}

// recordsOf returns the records of a page, and the key of the last. Each key must appear once and in order.
func recordsOf(batches [][]byte, reverse bool) (records map[string]snapshotRead, last []byte, err error) {
	records = make(map[string]snapshotRead)
	for _, batch := range batches {
		r := packed.NewReader(batch)
		for r.Next() {
			if order := bytes.Compare(last, r.Key()); last != nil && (order == 0 || order > 0 != reverse) {
				return nil, nil, fmt.Errorf("a scan yields %q after %q", r.Key(), last)
			}
			last = r.Key()
			records[string(last)] = snapshotRead{ts: r.Timestamp()}
		}
		if r.Err() != nil {
			return nil, nil, r.Err()
		}
	}
	return records, last, nil
}

// disturb injects a fault, now and then, into a store that has just done its part of a transaction. The nemesis alone would rarely
// hit these few milliseconds.
func (b *bank) disturb(from, to *Node, req *locuspb.Request) {
	if b == nil || req.GetLock() == nil && req.GetAdvance() == nil || !b.r.chaos || !b.r.c.W.Chance(0.02) {
		return
	}
	w, n := b.r.c.W, from
	if w.Chance(0.5) {
		n = to
	}
	w.After(w.Between(0, 10*time.Millisecond), "fault in a transaction", func() {
		if b.r.chaos && !n.lost {
			b.r.injectFault(n)
		}
	})
}

// idle says whether all tellers have ended, and no leaseholder has a lock.
func (b *bank) idle() bool {
	for _, n := range b.r.c.Nodes {
		if !n.Up() {
			continue
		}
		for _, i := range n.Store.Ranges() {
			for _, kind := range []keyrecord.Kind{keyrecord.Lock, keyrecord.Exclusive} {
				if i.Leaseholder && hasRecords(n.eng, keyrecord.KindSpan(kind, i.Descriptor.Span)) {
					return false
				}
			}
		}
	}
	return b.busy == 0
}

func (b *bank) check() error {
	for _, key := range b.lists {
		began := b.r.c.W.Now()
		g, err := b.r.read(key)
		if err != nil {
			return err
		}
		(&teller{bank: b, process: -1}).record(began, []ophistory.Step{{Key: string(key), List: listOf(g.GetValue())}}, ophistory.Committed)
	}
	if err := ophistory.CheckAppends(b.history); err != nil {
		return fmt.Errorf("strict serializability: %w", err)
	}
	all := b.r.c.versions
	for _, s := range b.seen {
		if v := all.asOf(s.key, s.at); s.version != v.ts && (s.version != 0 || !v.deleted) {
			return fmt.Errorf("T12: %s as of %s shows the version %s of %q; the stores have applied %+v", s.who, s.at, s.version, s.key, v)
		}
	}
	moments := make(map[hlc.Timestamp]bool)
	for _, key := range b.accounts {
		for _, v := range all[string(key)] {
			moments[max(v.ts, b.opened)] = true
		}
	}
	for _, at := range slices.Sorted(maps.Keys(moments)) {
		sum := int64(0)
		for _, key := range b.accounts {
			sum += balanceOf([]byte(all.asOf(string(key), at).value))
		}
		if want := int64(len(b.accounts)) * openingBalance; sum != want {
			return fmt.Errorf("the accounts have %d at %s, and not %d", sum, at, want)
		}
	}
	return nil
}
