package importer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestFormatOf: a file is a log only if no table can begin like that.
func TestFormatOf(t *testing.T) {
	for in, want := range map[string]Format{
		"":                                    CSV,
		"\n \n":                               CSV,
		"a,b\n1,2\n":                          CSV,
		"{\"a\":1}":                           JSON,
		" \n\ufeff{\"a\":1}":                  JSON,
		"{":                                   JSON,
		"[{\"a\":1}]":                         JSON,
		"[\n  {":                              JSON,
		"[]":                                  JSON,
		"// people\n{\"a\":1}":                JSON,
		"/* people */ {\"a\":1}":              JSON,
		"/* people\n":                         JSON,
		"/* people\n of 2024 */\n[{\"a\":1}]": JSON,
		"/* people\n of 2024 */\nid,n\n1,2\n": CSV,
		"// people, and more\nid,n\n1,2\n":    CSV,
		"2026-01-02T03:04:05Z starting\n":     Lines,
		"2026-01-02 03:04:05,123 INFO starting, at last\n":                        Lines,
		"2026/01/02 03:04:05 http: server closed\n":                               Lines,
		"[2026-01-02 03:04:05.123] main.INFO: x\n":                                Lines,
		"2026-01-02T03:04:05.123456+01:00 host app[1]: x\n":                       Lines,
		"Jan  2 03:04:05 host kernel: x\n":                                        Lines,
		"<34>Oct 11 22:14:15 mymachine su: 'su root' failed\n":                    Lines,
		"[Fri Sep 09 10:42:29 2011] [error] x\n":                                  Lines,
		"127.0.0.1 - frank [10/Oct/2000:13:55:36 -0700] \"GET / HTTP/1.0\" 200 1": Lines,
		"[ERROR] disk full\n":                                                     Lines,
		"<34>1 2026-10-11T22:14:15.003Z host su - ID47 - failed, again\n":         Lines,
		"[    0.000000] Linux version 6.1, x\n":                                   Lines,
		"I0102 03:04:05.123456       1 main.go:5] hello, a\n":                     Lines,
		"time=2026-01-01T00:00:00Z level=info msg=\"a, b\"\n":                     Lines,
		"#Software: IIS\n#Fields: date time\n2026-01-01 00:00:01\n":               Lines,
		"2026-01-02 03:04:05.123 UTC,\"postgres\",\"db\",123\n":                   CSV,
		"level,time\n1,2\n":                                CSV,
		"2026-01-02 03:04:05,4,5\n":                        CSV,
		"2026-01-02 03:04:05,444,5\n":                      CSV,
		"2026-01-02 03:04:05;x\n":                          CSV,
		"2026-01-02 03:04:05\tx\n":                         CSV,
		"2026-01-02\n":                                     CSV,
		"time,message\n2026-01-02 03:04:05,hello there\n":  CSV,
		"begin;end\n1;2\n":                                 CSV,
		"begin;\n1;\n":                                     CSV,
		"insert into,n\na,2\n":                             CSV,
		"-- x\na,b\n1,2\n":                                 CSV,
		"set a;b\n1;2\n":                                   CSV,
		"statement\nCREATE TABLE t (a);\n":                 CSV,
		"2026-01-02 03:04:05 hello\r2026-01-02 03:04:06 x": Lines,
	} {
		got, err := formatOf([]byte(in))
		require.NoError(t, err, in)
		require.Equal(t, want, got, in)
	}
	for in, want := range map[string]string{
		"┌────┐\n│ id │\n":                                                                                       "export the data as CSV",
		"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n":                                                         "statements in SQL: write the table as CSV, for example with sqlite3 -header -csv",
		"INSERT INTO \"table\" VALUES(1,'x');\nINSERT INTO \"table\" VALUES(2,'y');\n":                           "statements in SQL",
		"insert into t(a,b) values (1,'x');\n":                                                                   "statements in SQL",
		"-- MySQL dump 10.13\n--\n-- Host: x\n\n/*!40101 SET NAMES utf8 */;\nDROP TABLE IF EXISTS `t`;\nCREATE ": "statements in SQL",
		"--\n-- PostgreSQL database dump\n--\n\n\nSET statement_timeout = 0;\nSET lock_timeout = 0;\n":           "statements in SQL",
		"/*!40101 SET NAMES utf8 */;\r\nCREATE TABLE t (\r\n  a int\r\n);\r\n":                                   "statements in SQL",
		"CREATE TABLE IF NOT EXISTS t(a);":                                                                       "statements in SQL",
		"// main\nint main() {\n}\n":                                                                             "the file begins with a comment: --format csv or --format lines says",
		"//server/a\n//server/b\nx\n":                                                                            "the file begins with a comment: --format csv or --format lines says",
		"[id]\na\n":                                                                                              "--format csv or --format lines says what it is",
		"<?xml version=\"1.0\"?>\n<a/>":                                                                          "the file is XML or a web page",
		"\n<!DOCTYPE HTML>\n<html><table>":                                                                       "the file is XML or a web page",
		"<table border=1><tr><td>a</td></tr></":                                                                  "the file is XML or a web page",
	} {
		_, err := formatOf([]byte(in))
		require.ErrorContains(t, err, want)
	}
}

func TestFormatNames(t *testing.T) {
	for name, want := range map[Format]Format{"": Auto, "csv": CSV, "TSV": CSV, "json": JSON, "jsonl": JSON, "ndjson": JSON, "lines": Lines, "log": Lines} {
		got, err := parseFormat(name)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	_, err := parseFormat("xml")
	require.EqualError(t, err, `format "xml" is neither "csv" nor "json" nor "lines"`)
}
