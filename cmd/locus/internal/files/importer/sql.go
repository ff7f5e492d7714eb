package importer

import (
	"bytes"
	"errors"
	"regexp"
)

// statement matches the beginning of a dump: sqlite3's .dump and .mode insert, mysqldump and pg_dump.
var statement = regexp.MustCompile(`^(?i:pragma \w+ ?= ?\w+;|begin transaction;|start transaction;|set \w+ ?= ?[^;,\r\n]+;\s|use \S+;\s` +
	`|create (?:table|database|schema) [^,;\r\n]+[(;\r\n]|drop (?:table|database) [^,;\r\n]+;|lock tables |copy \S+ .*from stdin;` +
	`|(?:insert|replace) into [^;\r\n]+\svalues ?\()`)

// checkSQL refuses a dump of a database. As a table it would have a record for each line.
func checkSQL(text []byte) error {
	rest := text
	for { // skip comments
		rest = bytes.TrimLeft(rest, "; \t\r\n")
		end := -1
		switch {
		case bytes.HasPrefix(rest, []byte("--")):
			end = bytes.IndexByte(rest, '\n')
		case bytes.HasPrefix(rest, []byte("/*")):
			end = bytes.Index(rest, []byte("*/")) + 1
		}
		if end < 1 {
			break
		}
		rest = rest[end+1:]
	}
	if !statement.Match(rest) {
		return nil
	}
	return errors.New("the file has statements in SQL: write the table as CSV, for example with sqlite3 -header -csv DATABASE 'select * from TABLE', psql --csv or mysql -B; " +
		"--format lines keeps each line as it is")
}
