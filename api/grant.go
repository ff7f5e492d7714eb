package api

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// Permission is what a Grant allows.
type Permission string

// The permissions. None implies another, except that PermissionAdmin includes PermissionRead and PermissionWrite. On all
// keyspaces it includes everything.
const (
	PermissionRead    Permission = "read"
	PermissionWrite   Permission = "write"
	PermissionExecute Permission = "execute"
	PermissionAdmin   Permission = "admin"
	// PermissionMonitor shows statistics and activity, but no data. With a Grant.Function it shows that function's
	// statistics, and the logs of its calls on records that the user may read. Its Grant.Keyspace is AllKeyspaces.
	PermissionMonitor Permission = "monitor"
)

// AllKeyspaces is the Grant.Keyspace that stands for every keyspace, present and future.
const AllKeyspaces = "*"

// Grant is a permission on the keys of a keyspace that begin with a prefix.
type Grant struct {
	Permission Permission
	Keyspace   string // a name, a pattern such as "shop-*", or AllKeyspaces
	Prefix     []byte // empty: all keys
	Function   string // for PermissionExecute and PermissionMonitor: a name or a pattern
	// The other fields are only for PermissionExecute.
	Exact    bool   // a run must cover all keys with the prefix, not a part of them
	Argument []byte // the only argument that is allowed; nil: any
	// Unconfined lets a call that begins within the prefix reach all that its function declares. Otherwise the call, and
	// those that it sends, reach only the keys of the user's grants for the function, and what the user may access itself.
	Unconfined bool
}

// ClusterAdmin is the grant that allows everything.
func ClusterAdmin() Grant { return Grant{Permission: PermissionAdmin, Keyspace: AllKeyspaces} }

// AppMark begins a Grant.Keyspace that names apps.
const AppMark = "@"

// AppGrant returns a grant on the apps with a name or pattern.
func AppGrant(p Permission, app string) Grant { return Grant{Permission: p, Keyspace: AppMark + app} }

// App returns the name or pattern of the grant's apps and true, or else its Keyspace and false.
func (g Grant) App() (string, bool) { return strings.CutPrefix(g.Keyspace, AppMark) }

// MonitorGrant is the grant to monitor the functions with a name or pattern, or the cluster if that is empty.
func MonitorGrant(function string) Grant {
	return Grant{Permission: PermissionMonitor, Keyspace: AllKeyspaces, Function: function}
}

// clusterWide reports whether the grant is written without a keyspace.
func (g Grant) clusterWide() bool {
	return g.Equal(ClusterAdmin()) || g.Equal(MonitorGrant(g.Function))
}

// Equal reports whether two grants are the same.
func (g Grant) Equal(o Grant) bool {
	return g.Permission == o.Permission && g.Keyspace == o.Keyspace && bytes.Equal(g.Prefix, o.Prefix) && g.Function == o.Function &&
		g.Exact == o.Exact && g.Unconfined == o.Unconfined &&
		(g.Argument == nil) == (o.Argument == nil) && bytes.Equal(g.Argument, o.Argument)
}

// String describes the grant in words, such as `read on prefix "eu/" of keyspace "orders"`.
func (g Grant) String() string {
	switch {
	case g.clusterWide() && g.Function == "":
		return string(g.Permission) + " on the cluster"
	case g.clusterWide():
		return fmt.Sprintf("%s of function %q", g.Permission, g.Function)
	}
	what, where := string(g.Permission), fmt.Sprintf("keyspace %q", g.Keyspace)
	if g.Function != "" {
		what += fmt.Sprintf(" of function %q", g.Function)
	}
	if g.Keyspace == AllKeyspaces {
		where = "all keyspaces"
	} else if app, ok := g.App(); ok {
		where = fmt.Sprintf("app %q", app)
	}
	if len(g.Prefix) > 0 {
		where = "prefix " + Quote(g.Prefix) + " of " + where
	}
	if g.Exact {
		where += " as a whole"
	}
	if g.Argument != nil {
		where += " with the argument " + Quote(g.Argument)
	}
	if g.Unconfined {
		where += ", unconfined"
	}
	return what + " on " + where
}

// Command returns the command line that gives the grant to a user, quoted for a POSIX shell.
func (g Grant) Command(user string) string {
	words := []string{"locus", "grant", string(g.Permission)}
	if g.Function != "" {
		words = append(words, g.Function)
	}
	if app, ok := g.App(); ok {
		words = append(words, "--app", app)
	} else if !g.clusterWide() {
		words = append(words, "-k", g.Keyspace)
	}
	switch text, likely := recordtext.Tuple(g.Prefix); {
	case len(g.Prefix) == 0:
	case likely:
		words = append(words, "--tuple", "--prefix", text)
	case printable(g.Prefix):
		words = append(words, "--prefix", string(g.Prefix))
	default:
		words = append(words, "--hex", "--prefix", hex.EncodeToString(g.Prefix))
	}
	if g.Exact {
		words = append(words, "--exact")
	}
	if g.Argument != nil {
		words = append(words, "--arg", string(g.Argument))
	}
	if g.Unconfined {
		words = append(words, "--unconfined")
	}
	words = append(words, "--to", user)
	for i, w := range words {
		words[i] = shellWord(w)
	}
	return strings.Join(words, " ")
}

func printable(b []byte) bool {
	return utf8.Valid(b) && !bytes.ContainsFunc(b, func(r rune) bool { return !unicode.IsPrint(r) })
}

func shellWord(s string) string {
	special := func(r rune) bool {
		return r >= utf8.RuneSelf || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:@", r)
	}
	if s != "" && !strings.ContainsFunc(s, special) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// GrantToProto converts a grant into a message, which shares its slices.
func GrantToProto(g Grant) *locuspb.Grant {
	return &locuspb.Grant{
		Permission: string(g.Permission), Keyspace: g.Keyspace, Prefix: g.Prefix, Function: g.Function, Exact: g.Exact, Argument: g.Argument,
		Unconfined: g.Unconfined,
	}
}

// GrantFromProto is the inverse of GrantToProto.
func GrantFromProto(m *locuspb.Grant) Grant {
	return Grant{
		Permission: Permission(m.GetPermission()), Keyspace: m.GetKeyspace(), Prefix: m.GetPrefix(),
		Function: m.GetFunction(), Exact: m.GetExact(), Argument: m.GetArgument(), Unconfined: m.GetUnconfined(),
	}
}
