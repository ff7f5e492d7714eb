package shape

import "time"

// Sender is an optional part of a transaction: a function can send calls to other keys by it.
type Sender interface {
	// Send sends a call to a key of a keyspace. It takes effect if the sending call does.
	Send(keyspace string, key []byte, function string, codec Codec, argument []byte) error
}

// Message is a call that a function has sent to another key.
type Message struct {
	Keyspace string
	Key      []byte
	Function string
	Codec    Codec
	Argument []byte
	Delay    time.Duration // of a later call
	Task     string        // the ID of a later call's task
	Cancel   bool          // the message cancels that task
}

// Targets are the functions that a function may call by Send.
type Targets struct {
	// If Restricted is set, they are only Functions. Otherwise they are all functions.
	Restricted bool
	Functions  []string
}

// Allows reports whether a function is one of them.
func (t Targets) Allows(function string) bool {
	for _, f := range t.Functions {
		if f == function {
			return true
		}
	}
	return !t.Restricted
}

// Restrict adds functions. Without any, none may be called.
func (t *Targets) Restrict(functions []string) {
	t.Restricted = true
	t.Functions = append(t.Functions, functions...)
}

func appendTargets(dst []byte, t Targets) []byte {
	if t.Restricted && len(t.Functions) == 0 {
		return append(dst, "sends\n"...)
	}
	for _, f := range t.Functions {
		dst = append(append(append(dst, "sends "...), f...), '\n')
	}
	return dst
}

// sends parses a line "sends FUNCTION" or "sends". reason says what is wrong with it, or is "".
func (e *Entry) sends(words []string) (reason string) {
	t := &e.Sends
	switch {
	case !e.writes():
		return e.Name + " is " + e.Kind.String() + "; only a read-write function or a procedure can send calls"
	case len(words) > 2:
		return "a line is not \"sends FUNCTION\""
	case t.Restricted && (len(words) == 1 || len(t.Functions) == 0):
		return "sends alone says that " + e.Name + " sends nothing, and can't stand beside other lines with sends"
	case len(t.Functions) == MaxPrefixes:
		return e.Name + " has more than 16 lines with sends"
	}
	t.Restricted = true
	if len(words) == 1 {
		return ""
	}
	if reason := CheckName(words[1]); reason != "" {
		return "the name of a function that " + e.Name + " sends to " + reason
	}
	t.Functions = append(t.Functions, words[1])
	return ""
}
