package keys

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/tuple"
)

// GroupRule says which prefix of a key names its group: the keys that are never split apart. The zero
// rule makes each key its own group.
type GroupRule struct {
	// Delimiter and Depth: the group is the prefix up to and including the Depth-th Delimiter.
	Delimiter byte
	Depth     int
	// Length: the group is the first Length bytes. Used when Depth is 0.
	Length int
	// Elements: the group is the first Elements elements of a packed tuple.
	Elements int
}

// Of is the part of key that names its group: a prefix of key, not a copy. A key with fewer delimiters
// than Depth, fewer bytes than Length or fewer complete elements than Elements is its own group.
func (g GroupRule) Of(key []byte) []byte {
	group, _ := g.split(key)
	return group
}

// OneGroup says whether all keys that begin with prefix are of one group. If not, prefix, taken as a key,
// is a group of its own.
func (g GroupRule) OneGroup(prefix []byte) bool {
	_, shared := g.split(prefix)
	return shared
}

// split finds the group of a key, and says whether it is shared with all keys that have the same prefix. A shared group
// and a key that is its own group never have the same name: the name of a shared group has exactly Depth delimiters,
// Length bytes or Elements elements, and a key that is its own group has fewer. So a key that equals the name of a shared
// group belongs to that group ("a/" belongs to the group "a/", as "a/b" does).
func (g GroupRule) split(key []byte) (group []byte, shared bool) {
	switch {
	case g.Depth > 0:
		n := 0
		for i, b := range key {
			if b == g.Delimiter {
				n++
				if n == g.Depth {
					return key[:i+1], true
				}
			}
		}
	case g.Length > 0 && len(key) >= g.Length:
		return key[:g.Length], true
	case g.Elements > 0:
		group, _, shared = tuple.Cut(key, g.Elements)
		return group, shared
	}
	return key, false
}

// Validate refuses a rule with several forms, a negative number, or a length above MaxKeyLen.
func (g GroupRule) Validate() error {
	if g.Depth < 0 || g.Length < 0 || g.Length > MaxKeyLen {
		return fmt.Errorf("keys: group depth %d and length %d must be between 0 and %d", g.Depth, g.Length, MaxKeyLen)
	}
	if g.Depth > 0 && g.Length > 0 {
		return errors.New("keys: a group rule has either a delimiter with a depth or a length, not both")
	}
	if g.Elements < 0 || g.Elements > MaxKeyLen {
		return fmt.Errorf("keys: the number of a group's tuple elements is %d, and must be between 0 and %d", g.Elements, MaxKeyLen)
	}
	if g.Elements > 0 && g.Depth+g.Length > 0 {
		return errors.New("keys: a group rule with tuple elements can't have a depth or a length")
	}
	return nil
}

// Describe says in words what a group is, for errors.
func (g GroupRule) Describe() string {
	switch {
	case g.Depth > 0:
		return fmt.Sprintf("in this keyspace a group consists of the keys with the same prefix up to and including delimiter %q number %d", g.Delimiter, g.Depth)
	case g.Length > 0:
		return fmt.Sprintf("in this keyspace a group consists of the keys with the same first %d bytes", g.Length)
	case g.Elements > 0:
		return fmt.Sprintf("in this keyspace a group consists of the keys that are the same up to and including tuple element number %d", g.Elements)
	}
	return "this keyspace has no group rule, so each key is a group of its own"
}
