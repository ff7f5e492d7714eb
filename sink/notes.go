package sink

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// notes tells the user what a sink does.
type notes struct {
	mu   sync.Mutex
	note func(string)
}

func (n *notes) say(format string, args ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.note(fmt.Sprintf(format, args...))
}

// troubleEvery is the least time between two notes about failures of the same party.
const troubleEvery = 30 * time.Second

// trouble tells about the failures of one party, however often it fails and recovers, in two notes per troubleEvery at most.
// It is not safe for concurrent use.
type trouble struct {
	notes  *notes
	party  string
	toldAt time.Time
	told   bool // the last note was about a failure
}

func (t *trouble) failed(err error) {
	if time.Since(t.toldAt) >= troubleEvery {
		t.toldAt, t.told = time.Now(), true
		t.notes.say("is waiting for %s, and keeps trying: %s", t.party, reason(err))
	}
}

func (t *trouble) succeeded() {
	if t.told {
		t.told = false
		t.notes.say("continues: %s is back", t.party)
	}
}

func reason(err error) string { return strings.TrimPrefix(err.Error(), "locus: ") }
