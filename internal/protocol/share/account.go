package share

// Account is what one connection or request holds of a Pool. Closing it returns everything, so its holder need not keep
// count. It is safe for concurrent use.
type Account struct {
	pool *Pool
	// The pool's lock guards the rest.
	by     Claimant
	held   int64
	closed bool
}

// Open returns an empty account, which the caller must close.
func (p *Pool) Open(by Claimant) *Account { return &Account{pool: p, by: by} }

// Take takes n more, or returns the error of Limit.Check. With n = 0, it tells whether the owner is within its share.
func (a *Account) Take(n int64) error {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	err := a.pool.ledger.Admits(a.by, n)
	if err == nil {
		a.add(n)
	}
	return err
}

// Add counts n that are in use already, or returns them if n is negative.
func (a *Account) Add(n int64) {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	a.add(n)
}

func (a *Account) add(n int64) {
	if !a.closed {
		a.held += n
		a.pool.ledger.Add(a.by.Owner, n)
	}
}

// Move gives the account, with what it holds, to another claimant.
func (a *Account) Move(to Claimant) {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	held := a.held
	a.add(-held)
	a.by = to
	a.add(held)
}

// Close returns what the account holds. Afterwards it counts nothing.
func (a *Account) Close() {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	a.add(-a.held)
	a.closed = true
}
