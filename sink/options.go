package sink

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// The defaults of Options.
const (
	DefaultBatch    = 1000
	DefaultTakeover = 10 * time.Second
)

const (
	// batchBytes ends a batch by the size of its keys and values. Web servers commonly take requests of 1 MiB.
	batchBytes = 512 << 10
	// markEvery is how often the position advances while nothing changes. Each time costs every idle range an entry.
	markEvery = 30 * time.Second
	// markPatience is the time without a mark after which a sink says that it waits for its changes.
	markPatience = 2 * markEvery
	// minTakeover is twice the largest offset between the clocks of nodes.
	minTakeover = time.Second
)

// Options are the options of Run. Name, Where, the span and the receiver's target define the job, so all processes of a sink
// need the same ones.
type Options struct {
	// Name is the id of the sink's job. It is required.
	Name string
	// Where selects records, as client.Where does. Empty: all.
	Where string
	// Previous adds the value that a change has replaced.
	Previous bool
	// A new sink gets a delete for each expired record that is removed, unless NoExpiries is set. Expiries adds them to a
	// sink that has begun without them. See client.Expiries.
	Expiries, NoExpiries bool
	// Existing starts a new sink with the existing records. It has no effect on a sink that has begun.
	Existing bool
	// Resolved is the interval of resolved marks, at least 100 ms. 0: the receiver gets none.
	Resolved time.Duration
	// Batch is the largest number of changes in one Send. A batch never waits to be filled. 0: DefaultBatch.
	Batch int
	// Takeover is how long this process may be unresponsive before another takes over: 1 s to 10 min. A shorter time
	// also stops the sending sooner while the cluster does not answer. 0: DefaultTakeover.
	Takeover time.Duration
	// Skip lists changes that are not sent, by their ChangeID. The job's status has the id of a change that is refused.
	// Unlike an order to skip the current change, an id cannot skip another one if it is repeated or comes late.
	Skip []string
	// Note, if set, gets a log message when the sink starts, stands by, waits or resumes. Calls don't overlap.
	Note func(text string)
}

// Validate returns an error for options that Run would refuse.
func (o Options) Validate() error {
	switch {
	case o.Name == "":
		return errors.New("the name of the sink is empty")
	case o.Batch < 0:
		return fmt.Errorf("the size of a batch must be positive, not %d", o.Batch)
	case o.Resolved != 0 && o.Resolved < 100*time.Millisecond:
		return fmt.Errorf("the interval of resolved marks must be at least 100ms, not %s", o.Resolved)
	case o.Takeover != 0 && (o.Takeover < minTakeover || o.Takeover > 10*time.Minute):
		return fmt.Errorf("the takeover timeout must be from 1s to 10m, not %s", o.Takeover)
	}
	for _, id := range o.Skip {
		if !changeIDPattern.MatchString(id) {
			return fmt.Errorf("%q is not the id of a change: \"locus job show %s\" prints that of a refused change", id, o.Name)
		}
	}
	return nil
}

func (o Options) withDefaults() Options {
	o.Batch, o.Takeover = cmp.Or(o.Batch, DefaultBatch), cmp.Or(o.Takeover, DefaultTakeover)
	if o.Note == nil {
		o.Note = func(string) {}
	}
	return o
}

// reportEvery is the pause between two reports of the owner, and between two claims of a process that stands by.
func (o Options) reportEvery() time.Duration { return min(time.Second, o.Takeover/5) }
