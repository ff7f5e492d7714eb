package share

import "sync"

// Ledger counts what each owner has of a limit. Its zero value with a Limit is ready. It is not safe for concurrent
// use; see Pool.
type Ledger struct {
	Limit
	total int64
	owned map[string]int64 // only owners that have something
}

// Admits returns the error of Limit.Check for n more.
func (l *Ledger) Admits(by Claimant, n int64) error {
	return l.Check(l.total, l.owned[by.Owner], n, by)
}

// Add counts n more for an owner without a check, or less if n is negative.
func (l *Ledger) Add(owner string, n int64) {
	if l.owned == nil {
		l.owned = make(map[string]int64)
	}
	l.total += n
	if l.owned[owner] += n; l.owned[owner] == 0 {
		delete(l.owned, owner)
	}
}

// Total returns how much all owners have.
func (l *Ledger) Total() int64 { return l.total }

// Usage visits each owner that has something.
func (l *Ledger) Usage() Usage {
	var top string
	var most int64
	for owner, n := range l.owned {
		if n > most || n == most && owner < top {
			top, most = owner, n
		}
	}
	return l.Limit.Usage(l.total, top, most)
}

// Pool is a Ledger that is safe for concurrent use.
type Pool struct {
	mu     sync.Mutex
	ledger Ledger
}

// NewPool returns a pool of which nothing is taken.
func NewPool(l Limit) *Pool { return &Pool{ledger: Ledger{Limit: l}} }

// Take gives a claimant n, or returns the error of Limit.Check.
func (p *Pool) Take(by Claimant, n int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.ledger.Admits(by, n)
	if err == nil {
		p.ledger.Add(by.Owner, n)
	}
	return err
}

// Give returns n that an owner has taken.
func (p *Pool) Give(owner string, n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ledger.Add(owner, -n)
}

// Total returns how much all owners have.
func (p *Pool) Total() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ledger.Total()
}

// Usage returns how much is taken.
func (p *Pool) Usage() Usage {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ledger.Usage()
}
