package input

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/base/lists"
)

// foreign lists frequent file types that are not text, by their first bytes.
var foreign = []struct {
	magic, name, cure string
	letters           bool // a text can begin with these bytes too
}{
	{"PK\x03\x04", "", "", false}, // see archive
	{"PK\x05\x06", "an empty zip archive", "there is nothing to read in it", false},
	{"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "an old Excel workbook, or another Microsoft Office file", "save it as CSV", false},
	{"%PDF-", "a PDF", "save the original table as CSV", false},
	{"{\\rtf", "an RTF document", "save it as plain text", false},
	{"ORC", "an ORC file", "convert it to CSV or JSON lines", true},
	{"Obj\x01", "an Avro file", "convert it to JSON lines", false},
	{"ARROW1\x00", "an Arrow file", "convert it to CSV or JSON lines", false},
	{"SQLite format 3\x00", "a SQLite database", "write a table of it as CSV: sqlite3 -header -csv FILE 'select * from TABLE'", false},
	{"PGDMP", "a dump of PostgreSQL in the custom or directory format", pgRestore, true},
	{"toc.dat\x00", "a dump of PostgreSQL in the tar format", pgRestore, false},
	{"\x6d\xe2\x99\x81", "an archive of mongodump", "run mongodump without --archive, and import a .bson file with --format mongodump", false},
	{"\xfd7zXZ\x00", "compressed with xz", "decompress it: xz -dc FILE | locus import -", false},
	{"\x04\x22\x4d\x18", "compressed with lz4", "decompress it: lz4 -dc FILE | locus import -", false},
	{"\x1f\x9d", "compressed with compress", "decompress it: zcat FILE | locus import -", false},
	{"\xff\x06\x00\x00sNaPpY", "compressed with snappy", "decompress it first", false},
	{"7z\xbc\xaf\x27\x1c", "a 7z archive", "unpack it, and import the files in it", false},
	{"Rar!\x1a\x07", "a RAR archive", "unpack it, and import the files in it", false},
	{"\x89PNG\r\n", "an image", "only text can be imported", false},
	{"\xff\xd8\xff", "an image", "only text can be imported", false},
	{"GIF8", "an image", "only text can be imported", true},
}

const pgRestore = "convert it: pg_restore -f - FILE | locus import - --format pg_dump"

// isBSON says whether a file begins like a document of MongoDB: with a length below 16 MiB, a type and the name _id.
func isBSON(head []byte) bool { return len(head) > 9 && head[3] == 0 && string(head[5:9]) == "_id\x00" }

// refuse returns an error if the file is not text. It names the type of the file and what to do instead.
func refuse(head []byte) error {
	if isBSON(head) {
		return errors.New("the file has BSON documents: --format mongodump imports them")
	}
	if bytes.HasPrefix(head, []byte("PAR1")) && controls(head) > 0 {
		return ErrParquet
	}
	for _, f := range foreign {
		if !bytes.HasPrefix(head, []byte(f.magic)) || controls(head) == 0 && f.letters {
			continue
		}
		if f.name == "" {
			f.name, f.cure = archive(head)
		}
		return fmt.Errorf("the file is %s: %s", f.name, f.cure)
	}
	if len(head) > 262 && string(head[257:262]) == "ustar" {
		return errors.New("the file is a tar archive: unpack it, or take one file of it: tar -xOf FILE NAME | locus import -")
	}
	return nil
}

// archive distinguishes zip archives by the names of the first files in them.
func archive(head []byte) (name, cure string) {
	has := func(s string) bool { return bytes.Contains(head, []byte(s)) }
	switch {
	case has("opendocument.spreadsheet"):
		return "a LibreOffice workbook", "save it as CSV"
	case has("xl/") || has("[Content_Types].xml") && !has("word/") && !has("ppt/"):
		return "an Excel workbook", "save it as CSV"
	case has("Index/Document.iwa"):
		return "a Numbers workbook", "export it as CSV"
	case has("opendocument") || has("word/") || has("ppt/"):
		return "an office document", "save its table as CSV"
	}
	return "a zip archive", "unpack it, or take the one file in it: unzip -p FILE | locus import -"
}

// refuseBinary refuses a file that is not text in any encoding: a text has few control characters, and NUL bytes only
// in UTF-16 and UTF-32.
func (f *form) refuseBinary(head []byte) error {
	if f.encoding.wide || f.named || validStart(head) {
		return nil
	}
	if bytes.IndexByte(head, 0) >= 0 || controls(head) > len(head)/20 {
		return errors.New("the file holds no text: save it as CSV, JSON lines or plain text")
	}
	return nil
}

// controls counts control characters that don't occur in texts.
func controls(head []byte) int {
	return lists.Count(head, func(b byte) bool {
		return b < ' ' && b != '\t' && b != '\n' && b != '\r' && b != '\f' && b != 0x1b
	})
}

// validStart says whether b is valid UTF-8, apart from an incomplete character at its end.
func validStart(b []byte) bool { return utf8.Valid(b[:len(b)-cutOff(b)]) }
