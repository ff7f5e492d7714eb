package dump

import (
	"bytes"
	"fmt"
	"regexp"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"

	"github.com/locuskv/locus/cmd/locus/internal/files/input"
)

// setEncoding matches the line by which a dump declares the encoding of what follows.
var setEncoding = regexp.MustCompile(`^SET client_encoding = '(\w+)';$`)

// encodings has the encodings by their names in PostgreSQL. Some of these mean others on the web, such as LATIN1.
var encodings = map[string]encoding.Encoding{
	"LATIN1": charmap.ISO8859_1, "LATIN2": charmap.ISO8859_2, "LATIN3": charmap.ISO8859_3, "LATIN4": charmap.ISO8859_4,
	"LATIN5": charmap.ISO8859_9, "LATIN6": charmap.ISO8859_10, "LATIN7": charmap.ISO8859_13, "LATIN8": charmap.ISO8859_14,
	"LATIN9": charmap.ISO8859_15, "LATIN10": charmap.ISO8859_16, "ISO_8859_5": charmap.ISO8859_5, "ISO_8859_6": charmap.ISO8859_6,
	"ISO_8859_7": charmap.ISO8859_7, "ISO_8859_8": charmap.ISO8859_8, "KOI8R": charmap.KOI8R, "KOI8U": charmap.KOI8U,
	"WIN866": charmap.CodePage866, "WIN874": charmap.Windows874, "WIN1250": charmap.Windows1250, "WIN1251": charmap.Windows1251,
	"WIN1252": charmap.Windows1252, "WIN1253": charmap.Windows1253, "WIN1254": charmap.Windows1254, "WIN1255": charmap.Windows1255,
	"WIN1256": charmap.Windows1256, "WIN1257": charmap.Windows1257, "WIN1258": charmap.Windows1258,
	"EUC_JP": japanese.EUCJP, "SJIS": japanese.ShiftJIS, "EUC_KR": korean.EUCKR, "UHC": korean.EUCKR, "BIG5": traditionalchinese.Big5,
	"EUC_CN": simplifiedchinese.GBK, "GBK": simplifiedchinese.GBK, "GB18030": simplifiedchinese.GB18030,
}

// lineDecoder converts the lines of a dump to UTF-8. A dump of pg_dumpall has the encoding of each of its databases in
// turn. In all of them a line ends with the same byte, but a backslash may be the second byte of a character.
type lineDecoder struct {
	// declared is the current encoding. It is empty for UTF-8, and for SQL_ASCII, which says nothing about other bytes.
	declared string
	// converted counts the lines that were not ASCII, and alsoUTF8 those of them that were valid UTF-8 as they were.
	converted, alsoUTF8 int64
}

// follow applies a line outside of statements and rows, if it declares an encoding.
func (d *lineDecoder) follow(line []byte) {
	if m := setEncoding.FindSubmatch(line); m != nil {
		if d.declared = string(m[1]); d.declared == "UTF8" || d.declared == "SQL_ASCII" {
			d.declared = ""
		}
	}
}

// decode returns the text of the line with a number. With an error it returns as much as can be decoded.
func (d *lineDecoder) decode(line []byte, number int64) ([]byte, error) {
	if d.declared == "" {
		return line, input.CheckLine(line, number)
	}
	if !bytes.ContainsFunc(line, func(c rune) bool { return c >= utf8.RuneSelf }) {
		return line, nil
	}
	e := encodings[d.declared]
	if e == nil {
		return line, fmt.Errorf("the dump has the encoding %s, which is not supported: run pg_dump with --encoding UTF8", d.declared)
	}
	d.converted++
	if utf8.Valid(line) {
		d.alsoUTF8++
	}
	text, err := e.NewDecoder().Bytes(line)
	if err != nil || bytes.Contains(text, []byte("\ufffd")) { // the library writes it for bytes that it can't decode
		return text, &input.EncodingError{Line: number, Encoding: d.declared}
	}
	return text, nil
}

// encodingRemark describes the conversion of the rows of some tables, or returns "" if it has changed nothing. A database
// with an encoding of single bytes accepts UTF-8 from a client that is set up wrongly, and only the user can tell.
func encodingRemark(tables []*table) string {
	var all lineDecoder
	for _, t := range tables {
		if t.text.converted > 0 {
			all = lineDecoder{t.text.declared, all.converted + t.text.converted, all.alsoUTF8 + t.text.alsoUTF8}
		}
	}
	if all.converted == 0 {
		return ""
	}
	remark := "the dump declares the encoding " + all.declared
	if all.alsoUTF8 == all.converted {
		remark += ", but the rows are valid UTF-8 too: if letters are wrong, add --encoding utf-8"
	}
	return remark
}
