package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
)

const (
	// accountsPerKeyspace is small, so that transfers often conflict and readers often meet locks.
	accountsPerKeyspace = 8
	openingBalance      = 100
	// followersAnswer is an age at which any replica may answer a read of a timestamp (client.AtTimestamp).
	followersAnswer = 4 * time.Second
)

// bank is a set of accounts in the first of txnKeyspaces, or in both. Transfers stay within a bank, so its sum is constant.
type bank struct {
	prefix    string
	keyspaces int
}

// The second bank is in one keyspace, so that a single scan can read all of it.
var banks = [...]bank{{"a/", 2}, {"b/", 1}}

func (b bank) accounts() []place {
	var out []place
	for i := range b.keyspaces * accountsPerKeyspace {
		out = append(out, place{i / accountsPerKeyspace, fmt.Sprintf("%s%02d", b.prefix, i%accountsPerKeyspace)})
	}
	return out
}

func allAccounts() []place { return append(banks[0].accounts(), banks[1].accounts()...) }

// check checks the balances that were found by the reading that how describes.
func (b bank) check(found map[place]string, how string) error {
	sum, want := 0, len(b.accounts())*openingBalance
	var all []string
	for _, p := range b.accounts() {
		n, err := balance(p, found[p])
		if err != nil {
			return fmt.Errorf("%s: %w", how, err)
		}
		sum, all = sum+n, append(all, fmt.Sprintf("%s = %d", p, n))
	}
	if sum != want {
		return violates("", "%s found the sum %d instead of %d: %s", how, sum, want, strings.Join(all, ", "))
	}
	return nil
}

// balance parses the value of an account. No account is ever missing or overdrawn.
func balance(p place, value string) (int, error) {
	n, err := strconv.Atoi(value)
	if err != nil || n < 0 {
		return 0, violates(p.String(), "the account %s holds %q", p, value)
	}
	return n, nil
}

func (t *transactions) openAccounts(ctx context.Context) (err error) {
	db := t.load.admin
	t.opened, err = db.Transact(ctx, func(tx *client.Tx) error {
		for _, p := range allAccounts() {
			tx.Put(p.in(db), []byte(strconv.Itoa(openingBalance)), client.IfAbsent())
		}
		return nil
	})
	t.newest.Store(uint64(t.opened))
	return err
}

// useAccounts makes a transfer or, one time in four, checks the sum of a bank. Some of its turns go to the leases.
func (w *worker) useAccounts(ctx context.Context, id, _ int, rng *rand.Rand) {
	defer w.load.sleep(leastBetweenTransactions)
	if w.load.transactions.procedures && rng.IntN(4) == 0 {
		w.useLeases(ctx, rng)
		return
	}
	b := banks[rng.IntN(3)/2]
	if rng.IntN(4) > 0 {
		w.transfer(ctx, b, rng)
		return
	}
	found := make(map[place]string)
	how, err := w.readBank(ctx, b, found, rng)
	if err != nil {
		w.load.errors.add("reading accounts", err)
		return
	}
	w.load.failOnViolation(b.check(found, fmt.Sprintf("client %d, by %s,", id+1, how)))
	w.load.transactions.count(func(c *TransactionCounts) { c.Sums++ })
}

// transfer moves an amount from one account to each of one or two others. It gives up if the first has too little.
func (w *worker) transfer(ctx context.Context, b bank, rng *rand.Rand) {
	accounts := b.accounts()
	atHome := w.load.transactions.atHome && rng.IntN(4) == 0
	if atHome { // two neighbours, which share a range unless it has been split between them
		accounts = accounts[2*rng.IntN(len(accounts)/2):][:2]
	} else if rng.IntN(3) == 0 { // the busy account, so that transfers queue for it, and any other
		accounts = []place{accounts[0], accounts[1+rng.IntN(len(accounts)-1)]}
	}
	rng.Shuffle(len(accounts), func(i, j int) { accounts[i], accounts[j] = accounts[j], accounts[i] })
	accounts = accounts[:min(len(accounts), 2+rng.IntN(4)/3)]
	amount := 1 + rng.IntN(openingBalance/5)
	call := w.load.clock.Now()
	var at client.Timestamp
	var done bool
	switch {
	case atHome:
		at, done = w.transferByProcedure(ctx, native.TransferProcedure+native.AtHome, accounts, amount, rng)
	case !w.load.transactions.procedures || rng.IntN(2) == 0:
		at, done = w.transferByPuts(ctx, accounts, amount, rng)
	case rng.IntN(2) == 0 && w.load.transactions.native:
		at, done = w.transferByProcedure(ctx, native.TransferProcedure, accounts, amount, rng)
	default:
		at, done = w.transferByAdds(ctx, accounts, amount)
	}
	if !done {
		return
	}
	w.wrote(history.Event{Call: call, Return: w.load.clock.Now(), Timestamp: uint64(at), Write: true, Name: "transfer"})
	w.load.transactions.newest.Store(uint64(at))
	w.load.transactions.count(func(c *TransactionCounts) { c.Transfers++ })
}

// transferOf returns a transfer that reserves the first account and adds to the others.
func (w *worker) transferOf(accounts []place, amount int) native.Transfer {
	t := native.Transfer{From: accounts[0].portable(w.load.scratch), Amount: int64(amount)}
	for _, p := range accounts[1:] {
		t.To = append(t.To, p.portable(w.load.scratch))
	}
	return t
}

func (w *worker) transferByProcedure(ctx context.Context, name string, accounts []place, amount int, rng *rand.Rand) (client.Timestamp, bool) {
	r, o := callProcedure[bool](ctx, w, name, accounts[rng.IntN(len(accounts))], w.transferOf(accounts, amount))
	return r.Timestamp, o == acknowledged && r.Value
}

func (w *worker) transferByAdds(ctx context.Context, accounts []place, amount int) (at client.Timestamp, done bool) {
	at, o, _ := w.transact(ctx, "transfer by adds", func(tx *client.Tx) (err error) {
		done, err = w.transferOf(accounts, amount).Run(tx.Portable())
		return err
	})
	return at, o == acknowledged && done
}

func (w *worker) transferByPuts(ctx context.Context, accounts []place, amount int, rng *rand.Rand) (at client.Timestamp, done bool) {
	read := []func(reader, []place, map[place]string) error{reader.byGets, reader.byGetMany}[rng.IntN(2)]
	at, o, _ := w.transact(ctx, "transfer", func(tx *client.Tx) error {
		found := make(map[place]string)
		if err := read(readerIn(w.db, tx), accounts, found); err != nil {
			return err
		}
		for i, p := range accounts {
			n, err := balance(p, found[p])
			if err != nil {
				return err
			}
			n += amount
			if i == 0 {
				n -= amount * len(accounts)
			}
			if n < 0 {
				return errGiveUp
			}
			tx.Put(p.in(w.db), []byte(strconv.Itoa(n)))
		}
		return nil
	})
	return at, o == acknowledged
}

// valueOf returns the value of a get, which is empty if the key has no record.
func valueOf(item client.Item, err error) (string, error) {
	if errors.Is(err, client.ErrNotFound) {
		return "", nil
	}
	return string(item.Value), err
}

// readBank reads all accounts of a bank into found, in one of the ways that must show a single moment, and says which.
func (w *worker) readBank(ctx context.Context, b bank, found map[place]string, rng *rand.Rand) (how string, err error) {
	how, read := "scans", func(r reader) error { return r.byScans(b, found) }
	switch rng.IntN(3) {
	case 0:
		how, read = "gets", func(r reader) error { return r.byGets(b.accounts(), found) }
	case 1:
		how, read = "GetMany", func(r reader) error { return r.byGetMany(b.accounts(), found) }
	}
	if b.keyspaces == 1 && how != "gets" && rng.IntN(3) > 0 { // it is a single request
		return "linearizable " + how, read(readerWith(ctx, w.db, client.Linearizable()))
	}
	if rng.IntN(3) == 0 {
		at, err := w.db.Transact(ctx, func(tx *client.Tx) error {
			clear(found)
			return read(readerIn(w.db, tx))
		})
		return fmt.Sprintf("%s in a read-only transaction at %d", how, at), err
	}
	if rng.IntN(3) == 0 {
		at, err := w.db.View(ctx, func(tx *client.ReadTx) error { return read(readerIn(w.db, tx)) })
		return fmt.Sprintf("%s in a view at %d", how, at), err
	}
	at, which, err := w.someTimestamp(ctx, rng)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s at %d (%s)", how, at, which), read(readerWith(ctx, w.db, client.AtTimestamp(at)))
}

// someTimestamp returns a timestamp at which the accounts exist. At and just below that of a transfer, a reader is most
// likely to see half of it.
func (w *worker) someTimestamp(ctx context.Context, rng *rand.Rand) (at client.Timestamp, which string, err error) {
	t := w.load.transactions
	newest := client.Timestamp(t.newest.Load())
	switch rng.IntN(5) {
	case 0:
		return newest, "that of a transfer", nil
	case 1:
		return max(t.opened, newest-1), "just below a transfer", nil
	case 2:
		return max(t.opened, newest.Add(-followersAnswer)), "an old snapshot", nil
	}
	s, err := w.db.Snapshot(ctx)
	if err != nil {
		return 0, "", err
	}
	return s.Timestamp(), "a fresh snapshot", nil
}

// awaitAccounts waits until each account has answered a read and a write. Both wait for the account's lock.
func (t *transactions) awaitAccounts(ctx context.Context, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	accounts := allAccounts()
	errs := make([]error, len(accounts))
	var wg sync.WaitGroup
	for i, p := range accounts {
		wg.Go(func() {
			errs[i] = Poll(ctx, within, func() (bool, error) { err := t.touch(ctx, p); return err == nil, err })
		})
	}
	wg.Wait()
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return fmt.Errorf("the account %s is unavailable: %w", accounts[i], errs[i])
	}
	return nil
}

// touch swaps the balance of an account for itself. If a transfer comes between, the refusal is an answer too.
func (t *transactions) touch(ctx context.Context, p place) error {
	ks := p.keyspaceIn(t.load.admin)
	item, err := ks.Get(ctx, []byte(p.key))
	if err == nil {
		_, err = ks.CompareAndSwap(ctx, []byte(p.key), item.Value, item.Value)
	}
	if errors.As(err, new(*client.ConditionError)) || errors.Is(err, client.ErrNotFound) {
		return nil // bank.check reports a missing account
	}
	return err
}
