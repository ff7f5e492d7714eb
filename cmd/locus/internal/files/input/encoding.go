package input

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/dustin/go-humanize/english"
	xencoding "golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// encoding is a character encoding.
type encoding struct {
	name string
	// wide encodings have NUL bytes in ordinary text.
	wide bool
	// replaces says that decode returns U+FFFD for invalid input. Otherwise it returns bytes that are not valid UTF-8.
	replaces bool
	decode   func(io.Reader) io.Reader
}

var (
	plain   = encoding{name: "UTF-8", decode: func(in io.Reader) io.Reader { return in }}
	utf16LE = encoding{name: "UTF-16", wide: true, decode: func(in io.Reader) io.Reader { return newUTF16(in, binary.LittleEndian) }}
	utf16BE = encoding{name: "UTF-16BE", wide: true, decode: func(in io.Reader) io.Reader { return newUTF16(in, binary.BigEndian) }}
	utf32LE = wide32("UTF-32", utf32.LittleEndian)
	utf32BE = wide32("UTF-32BE", utf32.BigEndian)
)

func wide32(name string, e utf32.Endianness) encoding {
	out := legacy(name, utf32.UTF32(e, utf32.IgnoreBOM))
	out.wide = true
	return out
}

func legacy(name string, e xencoding.Encoding) encoding {
	return encoding{name: name, replaces: true, decode: func(in io.Reader) io.Reader {
		return transform.NewReader(in, e.NewDecoder())
	}}
}

// marks lists the byte order marks. If one is a prefix of another, the longer one comes first.
var marks = []struct {
	bytes    string
	encoding *encoding
}{
	{"\xef\xbb\xbf", &plain}, {"\xff\xfe\x00\x00", &utf32LE}, {"\x00\x00\xfe\xff", &utf32BE}, {"\xff\xfe", &utf16LE}, {"\xfe\xff", &utf16BE},
}

// findEncoding detects the encoding from a byte order mark, and UTF-16 also without one.
func (f *form) findEncoding(head []byte) {
	for _, m := range marks {
		if !bytes.HasPrefix(head, []byte(m.bytes)) {
			continue
		}
		if !f.named || m.encoding == f.encoding || m.encoding == &plain {
			f.mark = len(m.bytes)
		}
		if !f.named || m.encoding.wide && f.encoding.wide { // a user who names UTF-16 need not know its byte order
			f.encoding, f.mark = m.encoding, len(m.bytes)
		}
		return
	}
	if f.named {
		return
	}
	f.encoding = &plain
	if e := wideWithoutMark(head); e != nil {
		f.encoding = e
	}
}

// wideWithoutMark detects UTF-16 by its NUL bytes: line ends, digits and separators have one each, always on the same
// side. It requires them in half of the characters, or in an eighth of them if the text is not valid UTF-8.
func wideWithoutMark(head []byte) *encoding {
	var nul [2]int
	for i, b := range head {
		if b == 0 {
			nul[i%2]++
		}
	}
	enough := max(1, len(head)/4)
	if !validStart(head) {
		enough = max(1, len(head)/16)
	}
	switch {
	case nul[0] == 0 && nul[1] >= enough:
		return &utf16LE
	case nul[1] == 0 && nul[0] >= enough:
		return &utf16BE
	}
	return nil
}

// codePages maps names that people and Windows use, and that the web's encoding standard lacks.
var codePages = map[string]string{
	"ansi": "windows-1252", "cp932": "shift_jis", "ms932": "shift_jis", "cp936": "gbk", "ms936": "gbk", "cp949": "euc-kr",
	"ms949": "euc-kr", "uhc": "euc-kr", "cp950": "big5", "ms950": "big5", "cp874": "windows-874", "cp1361": "", "macroman": "macintosh",
	"mac": "macintosh", "cp866": "ibm866", "eucjp": "euc-jp", "euckr": "euc-kr", "shiftjis": "shift_jis", "koi8r": "koi8-r", "koi8u": "koi8-u",
	"big5hkscs": "big5",
}

// oldPages lists the code pages of DOS and of the Windows command line.
var oldPages = map[string]*charmap.Charmap{
	"cp437": charmap.CodePage437, "cp850": charmap.CodePage850, "cp852": charmap.CodePage852, "cp855": charmap.CodePage855,
	"cp858": charmap.CodePage858, "cp860": charmap.CodePage860, "cp862": charmap.CodePage862, "cp863": charmap.CodePage863,
	"cp865": charmap.CodePage865, "cp037": charmap.CodePage037, "cp1047": charmap.CodePage1047, "cp1140": charmap.CodePage1140,
}

var (
	pageNumber  = regexp.MustCompile(`^(?:cp|ibm|win|windows|ms|codepage)?[-_ ]?(\d{3,4})$`)
	latinNumber = regexp.MustCompile(`^(?:latin|iso)[-_ ]?(?:8859[-_ ]?)?(\d{1,2})$`)
)

// named returns the encoding with a name, in any usual spelling.
func named(name string) (*encoding, error) {
	n := strings.ToLower(strings.TrimSpace(name))
	switch strings.NewReplacer("-", "", "_", "", " ", "").Replace(n) {
	case "utf8", "utf8bom", "utf8sig", "ascii", "usascii":
		return &plain, nil
	case "utf16", "utf16le", "unicode", "ucs2", "ucs2le":
		return &utf16LE, nil
	case "utf16be", "ucs2be":
		return &utf16BE, nil
	case "utf32", "utf32le":
		return &utf32LE, nil
	case "utf32be":
		return &utf32BE, nil
	}
	if m := pageNumber.FindStringSubmatch(n); m != nil {
		n = "cp" + m[1]
	}
	if m := latinNumber.FindStringSubmatch(n); m != nil && !strings.HasPrefix(n, "latin") {
		n = "iso-8859-" + m[1]
	} else if m != nil {
		n = "latin" + m[1]
	}
	if c := oldPages[n]; c != nil {
		e := legacy(n, c)
		return &e, nil
	}
	for _, try := range []string{n, codePages[n], codePages[strings.NewReplacer("-", "", "_", "").Replace(n)]} {
		if e, err := htmlindex.Get(try); err == nil && e != xencoding.Replacement {
			canonical, _ := htmlindex.Name(e)
			out := legacy(canonical, e)
			return &out, nil
		}
	}
	return nil, fmt.Errorf("encoding %q is unknown; supported encodings include utf-8, utf-16, windows-1252 (also ansi, latin1), windows-1250, windows-1251, shift_jis, gbk, big5 and euc-kr", name)
}

// EncodingError says where a text is not valid in its encoding.
type EncodingError struct {
	// Line is counted from 1. Offset is the number of bytes from the beginning of the text in UTF-8.
	Line, Offset int64
	// Bytes holds the invalid bytes, if they are known.
	Bytes []byte
	// Encoding is the encoding that the text was read with.
	Encoding string
	// Word is the word around the invalid bytes, if the text was read as UTF-8.
	Word []byte
}

// commonEncodings are the encodings in which an EncodingError shows the invalid word. Most of them accept any bytes, so
// only the user can tell which one is right.
var commonEncodings = []string{"windows-1252", "windows-1250", "windows-1251", "cp850", "shift_jis", "gbk", "big5", "euc-kr"}

func (e *EncodingError) Error() string {
	s := fmt.Sprintf("line %d is not %s", e.Line, e.Encoding)
	if len(e.Bytes) > 0 {
		s += fmt.Sprintf(" (byte 0x%X)", e.Bytes)
	}
	if e.Encoding != plain.name {
		return s + "; --encoding names another one"
	}
	var readings []string
	for _, name := range commonEncodings {
		candidate, _ := named(name) // these names are known
		word, _ := io.ReadAll(candidate.decode(bytes.NewReader(e.Word)))
		if !bytes.Contains(word, []byte(replacement)) {
			readings = append(readings, fmt.Sprintf("%s (%q)", name, word))
		}
	}
	return s + "; correct the line if the rest of the file is UTF-8, or set --encoding, for example to " + english.WordSeries(readings, "or")
}
