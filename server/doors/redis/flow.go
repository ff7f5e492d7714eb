package redisdoor

import (
	"sync"

	"github.com/locuskv/locus/internal/protocol/unsent"
)

// flow holds back the commands of a connection that would read more values than the client takes. The oldest command always
// goes on: the client gets its answer first, and that makes room.
type flow struct {
	account *unsent.Account // counts the same bytes against the door's budget (rule U36)

	mu      sync.Mutex
	changed sync.Cond // L is &mu
	oldest  uint64    // the number of the oldest command whose answer was not sent yet
	unsent  int64     // bytes of values that were read, and of long answers, which were not sent yet
	waiting int
}

// try says whether a command may read a value.
func (f *flow) try(command uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mayRead(command)
}

func (f *flow) mayRead(command uint64) bool {
	room := f.unsent <= maxUnsent && !f.account.Full()
	return room || f.oldest == command
}

// batchBytes returns how many bytes of values a batch of several commands may read.
func (f *flow) batchBytes() int64 {
	if f.account.Full() {
		return fewUnsent
	}
	return maxUnsent
}

// await waits until a command may read a value.
func (f *flow) await(command uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.waiting++; !f.mayRead(command); {
		f.changed.Wait()
	}
	f.waiting--
}

// add counts n further bytes, or fewer if n is negative.
func (f *flow) add(n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsent += n
	f.account.Add(n)
}

// sent notes that the oldest answer was sent, for which n bytes were counted.
func (f *flow) sent(n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.oldest++
	if n > 0 {
		f.unsent -= n
		f.account.Add(-n)
	}
	if f.waiting > 0 {
		f.changed.Broadcast()
	}
}
