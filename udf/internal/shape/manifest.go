package shape

import (
	"strconv"
	"strings"
)

// Entry is one function of a WebAssembly module, as its manifest declares it.
type Entry struct {
	Name  string
	Kind  Kind
	Codec Codec
	Capabilities
	Columns []Column
	// App is the definition of the module's app as JSON, or empty. All entries of a module have the same.
	App string
}

// Limits on the size of a manifest.
const (
	MaxNameLen     = 100
	MaxManifestLen = 16 << 10
	MaxEntries     = 64

	// An app has these limits instead. MaxAppLen applies both to its definition and to the rest of its manifest.
	MaxAppLen     = 256 << 10
	MaxAppEntries = 500
)

// ManifestHeader is the first line of every manifest.
const ManifestHeader = "locus 1"

// ManifestError says what is wrong with a manifest.
type ManifestError struct {
	Line   int // counted from 1; 0 means the whole manifest
	Reason string
}

func (e *ManifestError) Error() string {
	if e.Line == 0 {
		return e.Reason
	}
	return "line " + strconv.Itoa(e.Line) + ": " + e.Reason
}

// AppendManifest appends the manifest of the entries to dst.
func AppendManifest(dst []byte, entries []Entry) []byte {
	dst = append(dst, ManifestHeader...)
	dst = append(dst, '\n')
	if len(entries) > 0 && entries[0].App != "" {
		dst = append(dst, "app "+entries[0].App+"\n"...)
	}
	for _, e := range entries {
		for _, part := range []string{"function ", e.Name, " ", e.Kind.String(), " ", e.Codec.String(), "\n"} {
			dst = append(dst, part...)
		}
		dst = appendColumns(appendCapabilities(dst, e.Capabilities), e.Columns)
	}
	return dst
}

// ParseManifest parses a manifest. It has a header line and then, for each function of the module, a line "function
// NAME KIND CODEC", followed by the lines of its capabilities in any order. Every line ends with a line feed.
// In the manifest of an app, the second line is "app DEFINITION".
func ParseManifest(text string) ([]Entry, error) {
	head, rest, ok := strings.Cut(text, "\n")
	app, line := "", 2
	maxLen, maxEntries := MaxManifestLen, MaxEntries
	if after, isApp := strings.CutPrefix(rest, "app "); isApp {
		app, rest, _ = strings.Cut(after, "\n")
		line++
		maxLen, maxEntries = MaxAppLen, MaxAppEntries
	}
	switch {
	case len(app) > MaxAppLen:
		return nil, &ManifestError{Reason: "the definition of the app is longer than 256 KiB"}
	case len(text)-len(app) > maxLen:
		return nil, &ManifestError{Reason: "it is longer than " + strconv.Itoa(maxLen) + " bytes"}
	case !ok || head != ManifestHeader:
		return nil, &ManifestError{Line: 1, Reason: "it is not \"" + ManifestHeader + "\""}
	}
	var entries []Entry
	for ; rest != ""; line++ {
		var s string
		if s, rest, ok = strings.Cut(rest, "\n"); !ok {
			return nil, &ManifestError{Line: line, Reason: "it does not end with a line feed"}
		}
		var reason string
		if entries, reason = parseLine(entries, s); reason != "" {
			return nil, &ManifestError{Line: line, Reason: reason}
		}
		if len(entries) > maxEntries {
			reason = "it declares more than " + strconv.Itoa(maxEntries) + " functions"
			return nil, &ManifestError{Line: line, Reason: reason}
		}
	}
	if len(entries) == 0 {
		return nil, &ManifestError{Reason: "it declares no function"}
	}
	for i, e := range entries {
		entries[i].App = app
		if app != "" && len(e.Keyspaces) > 0 {
			return nil, &ManifestError{Reason: e.Name + " declares keyspaces or tables, but a function of an app can access only its app"}
		}
		if app == "" && e.Kind.HasKeyspaces() && len(e.Keyspaces) == 0 {
			return nil, &ManifestError{Reason: "the " + e.Kind.String() + " " + e.Name + " declares no keyspace"}
		}
		for _, k := range e.Keyspaces {
			if k.Name == "*" && !e.AsCaller {
				return nil, &ManifestError{Reason: `the keyspace "*" must have a prefix, unless ` + e.Name + " runs with its caller's grants"}
			}
		}
	}
	return entries, nil
}

func parseLine(entries []Entry, s string) (_ []Entry, reason string) {
	words := strings.Split(s, " ")
	switch words[0] {
	case "function":
		e, reason := parseEntry(words)
		if reason == "" && find(entries, e.Name) {
			reason = "it declares the function " + e.Name + " twice"
		}
		return append(entries, e), reason
	case "reads", "writes", "sends", "keyspace", "table", "limit", "commutative", "as-caller", "column":
		if len(entries) == 0 {
			return nil, "it begins with " + words[0] + " and stands before the first function"
		}
		return entries, entries[len(entries)-1].capability(words)
	}
	return nil, "it begins with " + strconv.Quote(words[0]) + ", not with function, reads, writes, sends, keyspace, table, limit, commutative, as-caller or column"
}

func find(entries []Entry, name string) bool {
	for _, e := range entries {
		if e.Name == name {
			return true
		}
	}
	return false
}

// notBuilt are the kinds that are reserved for later versions. A module that declares one of them is refused with an
// error of its own, so that its author does not look for a typing error.
var notBuilt = []string{"pipeline", "bulk", "async", "trigger", "stream"}

func parseEntry(words []string) (e Entry, reason string) {
	if len(words) != 4 {
		return e, "it is not \"function NAME KIND CODEC\""
	}
	if reason = CheckName(words[1]); reason != "" {
		return e, "a function's name " + reason
	}
	e.Name = words[1]
	var ok bool
	if e.Kind, ok = ParseKind(words[2]); !ok {
		for _, kind := range notBuilt {
			if kind == words[2] {
				return e, "kind \"" + kind + "\" is not built yet; this version has pure, read-only, read-write, procedure, range and map"
			}
		}
		return e, "the kind of " + e.Name + " is " + strconv.Quote(words[2]) + ", not pure, read-only, read-write, procedure, range or map"
	}
	if e.Codec, ok = ParseCodec(words[3]); !ok {
		return e, "the codec of " + e.Name + " is " + strconv.Quote(words[3]) + ", not raw, json or proto"
	}
	return e, ""
}

// CheckName returns what is wrong with a function's name, or "" if it is valid.
func CheckName(name string) string {
	if name == "" {
		return "is empty"
	}
	if len(name) > MaxNameLen {
		return "is longer than 100 bytes"
	}
	for i := range len(name) {
		c := name[i]
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !letter && (i == 0 || c != '-' && c != '_' && c != '.') {
			return "may hold letters, digits, '-', '_' and '.' only, and begins with a letter or digit"
		}
	}
	return ""
}
