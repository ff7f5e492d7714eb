package shape

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/txn"
)

// TransactionKind returns the kind as which a function is run on a transaction.
func TransactionKind(declared Kind) Kind {
	if declared == KindView {
		return KindView
	}
	return KindProcedure
}

// Keyspace is a keyspace that a procedure or a view may access.
type Keyspace struct {
	// Name is the name of a keyspace, or a prefix of names followed by "*". Only with AsCaller may the prefix be empty.
	Name     string
	ReadOnly bool
}

// Matches reports whether k includes the keyspace with the given name.
func (k Keyspace) Matches(name string) bool {
	if prefix, ok := strings.CutSuffix(k.Name, "*"); ok {
		return strings.HasPrefix(name, prefix) && !strings.HasPrefix(name, "~")
	}
	return name == k.Name
}

// KeyspacesOption returns the option that declares keyspaces.
func KeyspacesOption(names []string, readOnly bool) Option {
	return func(o *Options) {
		for _, name := range names {
			o.Keyspaces = append(o.Keyspaces, Keyspace{Name: name, ReadOnly: readOnly})
		}
	}
}

// TablesOption returns the option that declares both keyspaces of each table.
func TablesOption(names []string) Option {
	return func(o *Options) {
		for _, name := range names {
			o.addTable(name)
		}
	}
}

// ReadOnlyKeyspaces is the option that makes all keyspaces of the options before it read-only.
func ReadOnlyKeyspaces(o *Options) {
	for i := range o.Keyspaces {
		o.Keyspaces[i].ReadOnly = true
	}
}

// addTable adds the keyspaces of a table that c lacks. Partitioned tables, such as "box:seats", share theirs.
func (c *Capabilities) addTable(name string) {
	records, _, _ := strings.Cut(name, ":")
	for _, k := range []Keyspace{{Name: records}, {Name: records + "-indexes"}} {
		if !slices.Contains(c.Keyspaces, k) {
			c.Keyspaces = append(c.Keyspaces, k)
		}
	}
}

// maxKeyspaces limits the keyspaces of a procedure, because each access is compared with all of them.
const maxKeyspaces = 64

// keyspaceCharacters are the characters of a user's keyspace name. No declaration matches a system keyspace, whose name
// begins with a tilde.
const keyspaceCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

func appendKeyspaces(dst []byte, keyspaces []Keyspace) []byte {
	for _, k := range keyspaces {
		dst = appendEscaped(append(dst, "keyspace "...), k.Name)
		if k.ReadOnly {
			dst = append(dst, " read-only"...)
		}
		dst = append(dst, '\n')
	}
	return dst
}

// keyspace parses a line "keyspace NAME [read-only]". reason says what is wrong with it, or is "".
func (e *Entry) keyspace(words []string) (reason string) {
	readOnly := len(words) == 3 && words[2] == "read-only"
	switch {
	case !e.Kind.HasKeyspaces():
		return e.Name + " is " + e.Kind.String() + "; only a procedure or a view can declare keyspaces"
	case len(words) != 2 && !readOnly:
		return `a line is not "keyspace NAME" or "keyspace NAME read-only"`
	case len(e.Keyspaces) == maxKeyspaces:
		return e.Name + " declares more than 64 keyspaces"
	}
	if name := strings.TrimSuffix(words[1], "*"); words[1] == "" || strings.Trim(name, keyspaceCharacters) != "" {
		return "the keyspace " + strconv.Quote(words[1]) + " must consist of letters, digits, '-', '_' and '.', optionally followed by '*'"
	}
	e.Keyspaces = append(e.Keyspaces, Keyspace{Name: words[1], ReadOnly: readOnly || e.Kind == KindView})
	return ""
}

// table parses a line "table NAME". reason says what is wrong with it, or is "".
func (e *Entry) table(words []string) (reason string) {
	if len(words) != 2 {
		return `a line is not "table NAME"`
	}
	var both Capabilities
	both.addTable(words[1])
	for _, k := range both.Keyspaces {
		k.ReadOnly = e.Kind == KindView
		if reason == "" && !slices.Contains(e.Keyspaces, k) {
			reason = e.keyspace([]string{"keyspace", k.Name})
		}
	}
	return reason
}

// asCaller parses the line "as-caller". reason says what is wrong with it, or is "".
func (e *Entry) asCaller(words []string) (reason string) {
	switch {
	case !e.Kind.HasKeyspaces():
		return e.Name + " is " + e.Kind.String() + "; only a procedure or a view can run with its caller's grants"
	case len(words) != 1:
		return "a line that begins with as-caller has more words"
	}
	e.AsCaller = true
	return ""
}

// AsCaller is the option that sets Capabilities.AsCaller.
func AsCaller(o *Options) { o.AsCaller = true }

// ReaderOf hides the writing methods of a view's transaction, so that scans of tables need not prepare for writes.
func ReaderOf(tx txn.Tx) txn.Reader {
	if sealing, ok := tx.(sealingReader); ok {
		return struct{ sealingReader }{sealing}
	}
	return struct{ txn.Reader }{tx}
}

// sealingReader is a reader that is also a tables.Sealer.
type sealingReader interface {
	txn.Reader
	SealCursor(plain string) (string, error)
	OpenCursor(sealed string) (string, error)
}

type infoKey struct{}

// WithInfo returns the context of a procedure, in which InfoOf calls info.
func WithInfo(ctx context.Context, info func() Info) context.Context {
	return context.WithValue(ctx, infoKey{}, info)
}

// InfoOf describes the call of the procedure that ctx was passed to. For other contexts it returns the zero Info.
func InfoOf(ctx context.Context) Info {
	if info, ok := ctx.Value(infoKey{}).(func() Info); ok {
		return info()
	}
	return Info{}
}

// Flags of the imports for procedures.
const (
	GetForUpdate = 1 // of tx_get
	ScanReverse  = 1 // of tx_scan_open
	WriteDelete  = 1 // of tx_write
	WriteByTable = 2 // of tx_write
)

// AddBytes is the size of an addition's operand in limits and statistics.
const AddBytes = 8
