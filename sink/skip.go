package sink

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// ChangeID identifies a change in Options.Skip. It consists of the timestamp and a hash of the key.
func ChangeID(c client.Change) string {
	sum := sha256.Sum256(c.Key)
	return fmt.Sprintf("%s-%x", c.Timestamp, sum[:6])
}

var changeIDPattern = regexp.MustCompile(`^\d+\.\d{5}-[0-9a-f]{12}$`)

// skips reports whether the user has asked to leave out a change, and logs it if so.
func (p *process) skips(c client.Change) bool {
	if len(p.o.Skip) == 0 || !slices.Contains(p.o.Skip, ChangeID(c)) {
		return false
	}
	p.notes.say("has skipped %s (%s)", describe(c), ChangeID(c))
	return true
}

// blame adds to the error of a Send which changes it was about.
func blame(err error, changes []client.Change) error {
	switch first := changes[0]; {
	case len(changes) > 1:
		return fmt.Errorf("%w, for %d changes that begin with %s", err, len(changes), describe(first))
	case first.Kind == client.Mark:
		return fmt.Errorf("%w, for %s", err, describe(first))
	default:
		return fmt.Errorf("%w, for %s (to leave it out, restart the sink with --skip %s)", err, describe(first), ChangeID(first))
	}
}

func describe(c client.Change) string {
	const longest = 100 // bytes; the job's status has little room
	switch text, likely := recordtext.Tuple(c.Key); {
	case c.Kind == client.Mark:
		return "a resolved mark"
	case likely && len(text) <= longest:
		return fmt.Sprintf("the %s of key %s", c.Kind, text)
	case len(c.Key) > longest:
		return fmt.Sprintf("the %s of key %q...", c.Kind, c.Key[:longest])
	}
	return fmt.Sprintf("the %s of key %q", c.Kind, c.Key)
}
