package machine

import "sync"

// Mutex is a sync.Mutex that may be held while waiting for a timer or the network. Goroutines that wait for it do not
// stop the fake clock. It is slower than a sync.Mutex, and its zero value is unlocked.
type Mutex struct {
	mu       sync.Mutex
	unlocked sync.Cond
	held     bool
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unlocked.L == nil {
		m.unlocked.L = &m.mu
	}
	for m.held {
		m.unlocked.Wait()
	}
	m.held = true
}

// TryLock takes the mutex if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	free := !m.held
	m.held = true
	return free
}

// Unlock frees the mutex.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held = false
	m.unlocked.Signal()
}
