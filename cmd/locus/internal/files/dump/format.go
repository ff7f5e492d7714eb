package dump

import (
	"regexp"
	"strings"
)

// Format is the program that wrote a dump.
type Format string

// The formats.
const (
	Etcd        Format = "etcd"
	Consul      Format = "consul"
	MongoExport Format = "mongoexport"
	MongoDump   Format = "mongodump"
	Postgres    Format = "pg_dump"
)

var formatNames = map[string]Format{
	"etcd": Etcd, "etcdctl": Etcd, "consul": Consul,
	"mongoexport": MongoExport, "mongodb": MongoExport, "mongo": MongoExport, "mongodump": MongoDump, "bson": MongoDump,
	"pg_dump": Postgres, "pgdump": Postgres, "postgres": Postgres, "postgresql": Postgres,
}

// Named returns the format that has a name, or "".
func Named(name string) Format { return formatNames[strings.ToLower(name)] }

// IsKeyValue says whether the records are keys and values already, and not objects with fields.
func (f Format) IsKeyValue() bool { return f == Etcd || f == Consul }

// signatures has the beginnings of the formats that are text, and what their flag does.
var signatures = []struct {
	format Format
	begins *regexp.Regexp
	advice string
}{
	{Etcd, regexp.MustCompile(`^\s*\{\s*"header"\s*:\s*\{\s*"cluster_id"`),
		"the file is a dump of etcd: --format etcd, without --key, imports its keys and values"},
	{Consul, regexp.MustCompile(`^\s*\[\s*\{\s*(?:"key"\s*:\s*"(?:[^"\\]|\\.)*"\s*,\s*"flags"\s*:\s*\d+\s*,\s*"value"|"LockIndex"\s*:\s*\d+\s*,\s*"Key")`),
		"the file is a dump of Consul: --format consul, without --key, imports its keys and decodes its values"},
	{MongoExport, regexp.MustCompile(`^\s*(?:\[\s*)?\{\s*"_id"\s*:.*?(?s:.{0,1000}?)\{\s*"\$(?:oid|date|binary|number(?:Int|Long|Double|Decimal))"`),
		"the file is an export of MongoDB: --format mongoexport makes the keys of _id, and stores numbers so that queries can use them"},
	{Postgres, regexp.MustCompile(`^--\r?\n-- PostgreSQL database (?:cluster )?dump\r?\n`),
		"the file is a dump of PostgreSQL: --format pg_dump imports a table of it"},
}

// Detect returns the format that a text seems to have by its beginning, and a sentence that proposes the flag for it. It
// returns "" for other texts.
func Detect(head []byte) (f Format, advice string) {
	const enough = 8 << 10 // bytes; a key of Consul may come before the fields that identify the format
	for _, s := range signatures {
		if s.begins.Match(head[:min(len(head), enough)]) {
			return s.format, s.advice
		}
	}
	return "", ""
}
