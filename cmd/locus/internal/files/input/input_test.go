package input

import (
	"bytes"
	"encoding/hex"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/htmlindex"
)

const people = "id,name\n1,café\n"

// bzipped is the text people, compressed with bzip2. Go can only decompress that format.
const bzipped = "425a6839314159265359c20c4445000005d9140010000420002f230020080020003100d0014c9e8d4cd1281051b572c33345dc914e14243083111140"

func gzipped(s string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, _ = z.Write([]byte(s)) // writing to a buffer does not fail
	_ = z.Close()
	return b.String()
}

func zstandard(s string) string {
	z, _ := zstd.NewWriter(nil) // the default options are valid
	return string(z.EncodeAll([]byte(s), nil))
}

func in16(s string, little bool) string {
	var b []byte
	for _, c := range utf16.Encode([]rune(s)) {
		if little {
			b = append(b, byte(c), byte(c>>8))
		} else {
			b = append(b, byte(c>>8), byte(c))
		}
	}
	return string(b)
}

func in(t testing.TB, encoding, s string) string {
	t.Helper()
	e, err := htmlindex.Get(encoding)
	require.NoError(t, err)
	b, err := e.NewEncoder().String(s)
	require.NoError(t, err)
	return b
}

// openBoth runs a test with a text in a file and in a stream.
func openBoth(t *testing.T, content string, o Options, do func(*testing.T, *File)) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.WriteFile(name, []byte(content), 0o600))
	t.Run("file", func(t *testing.T) {
		f, err := Open(name, o)
		require.NoError(t, err)
		defer f.Close()
		do(t, f)
	})
	t.Run("stream", func(t *testing.T) {
		o.Stdin = strings.NewReader(content)
		f, err := Open("-", o)
		require.NoError(t, err)
		defer f.Close()
		do(t, f)
	})
}

func readAll(open func() (io.ReadCloser, error)) (string, error) {
	r, err := open()
	if err != nil {
		return "", err
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	return string(b), err
}

// TestText: every pass returns the same text, whatever the encoding and compression.
func TestText(t *testing.T) {
	raw, err := hex.DecodeString(bzipped)
	require.NoError(t, err)
	long := strings.Repeat("1,Ünïcödé 😀\n", 30_000)
	for name, c := range map[string]struct{ content, encoding, want, found string }{
		"plain":                     {people, "", people, ""},
		"nothing":                   {"", "", "", ""},
		"long":                      {long, "", long, ""},
		"mark":                      {"\ufeff" + people, "", people, ""},
		"mark, named":               {"\ufeff" + people, "utf-8", people, ""},
		"gzip":                      {gzipped(people), "", people, "gzip"},
		"gzip, joined":              {gzipped(people) + gzipped(people), "", people + people, "gzip"},
		"gzip of nothing":           {gzipped(""), "", "", "gzip"},
		"gzip twice":                {gzipped(gzipped(people)), "", people, "gzip, gzip"},
		"zstd":                      {zstandard(long), "", long, "zstd"},
		"zstd, joined":              {zstandard(people) + zstandard(people), "", people + people, "zstd"},
		"bzip2":                     {string(raw), "", people, "bzip2"},
		"UTF-16":                    {in16("\ufeff"+people, true), "", people, "UTF-16"},
		"UTF-16, long":              {in16("\ufeff"+long, true), "", long, "UTF-16"},
		"UTF-16, gzip":              {gzipped(in16("\ufeff"+people, true)), "", people, "UTF-16, gzip"},
		"UTF-16, big end":           {in16("\ufeff"+people, false), "", people, "UTF-16BE"},
		"UTF-16, no mark":           {in16(people, true), "", people, "UTF-16"},
		"UTF-16BE, no mark":         {in16(people, false), "", people, "UTF-16BE"},
		"UTF-16, named, big end":    {in16("\ufeff"+people, false), "utf-16", people, "UTF-16BE"},
		"UTF-16, a true U+FFFD":     {in16("\ufeffa\ufffd\n", true), "", "a\ufffd\n", "UTF-16"},
		"UTF-16, mark alone":        {"\xff\xfe", "", "", "UTF-16"},
		"windows-1252":              {in(t, "windows-1252", people), "cp1252", people, "windows-1252"},
		"windows-1252, gzip":        {gzipped(in(t, "windows-1252", people)), "Latin-1", people, "windows-1252, gzip"},
		"Japanese":                  {in(t, "shift_jis", "id\n東京\n"), "sjis", "id\n東京\n", "shift_jis"},
		"a NUL in UTF-8":            {"a,b\n1,x\x00\n", "", "a,b\n1,x\x00\n", ""},
		"an old page of DOS":        {"\x81ber\n", "cp850", "über\n", "cp850"},
		"PAR1 is the name of a row": {"PAR1,1\n", "", "PAR1,1\n", ""},
		"ORC is the name of a row":  {"ORC,1\n", "", "ORC,1\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			openBoth(t, c.content, Options{Encoding: c.encoding}, func(t *testing.T, f *File) {
				head, err := f.Head()
				require.NoError(t, err)
				require.Equal(t, c.want[:min(len(c.want), headSize)], string(head[:min(len(c.want), len(head))]))
				for range 2 {
					text, err := readAll(f.Preview)
					require.NoError(t, err)
					require.True(t, c.want == text, "%.100q", text)
				}
				text, err := readAll(f.Text)
				require.NoError(t, err)
				require.True(t, c.want == text, "%.100q", text)
				require.Equal(t, c.found, f.Encoding())
			})
		})
	}
}

// TestRefused: a file that is not text is refused with its type, and with advice how to get text.
func TestRefused(t *testing.T) {
	for name, c := range map[string]struct{ content, want string }{
		"Excel":         {"PK\x03\x04....[Content_Types].xml....xl/workbook.xml", "an Excel workbook: save it as CSV"},
		"old Excel":     {"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\x00\x00", "an old Excel workbook"},
		"LibreOffice":   {"PK\x03\x04....mimetypeapplication/vnd.oasis.opendocument.spreadsheetPK", "a LibreOffice workbook"},
		"zip":           {"PK\x03\x04....people.csv", "a zip archive: unpack it"},
		"PDF":           {"%PDF-1.7\n%\xe2\xe3", "a PDF: save the original table"},
		"Parquet":       {"PAR1\x15\x04", "the file is a Parquet file"},
		"xz":            {"\xfd7zXZ\x00\x00", "compressed with xz: decompress it: xz -dc"},
		"SQLite":        {"SQLite format 3\x00\x10", "a SQLite database"},
		"tar":           {strings.Repeat("\x00", 257) + "ustar\x0000", "a tar archive"},
		"tar, gzipped":  {gzipped(strings.Repeat("\x00", 257) + "ustar\x0000"), "a tar archive"},
		"Excel gzipped": {gzipped("PK\x03\x04....xl/workbook.xml"), "an Excel workbook"},
		"binary":        {"\x7fELF\x02\x01\x01\x00\x00\x00\xff\xfe", "the file holds no text"},
		"gzip cut off":  {gzipped(strings.Repeat(people, 100))[:30], "the gzip file is truncated"},
		"broken gzip":   {"\x1f\x8b\x08xx", "the gzip file is truncated"},
		"gzip, padded":  {gzipped(people) + "xxxxxxxxxxxx", "the gzip file is corrupt: gzip: invalid header"},
		"gzip thrice":   {gzipped(gzipped(gzipped(people))), "compressed more than 2 times"},
	} {
		t.Run(name, func(t *testing.T) {
			openBoth(t, c.content, Options{}, func(t *testing.T, f *File) {
				_, err := readAll(f.Text)
				require.ErrorContains(t, err, c.want)
			})
		})
	}
	_, err := Open(t.TempDir(), Options{})
	require.ErrorContains(t, err, "is a directory")
	_, err = Open("-", Options{Encoding: "klingon"})
	require.ErrorContains(t, err, `encoding "klingon" is unknown; supported encodings include`)
}

// TestNames checks the usual spellings of encodings.
func TestNames(t *testing.T) {
	for name, want := range map[string]string{
		"cp1252": "windows-1252", "CP-1252": "windows-1252", "Windows 1252": "windows-1252", "1252": "windows-1252", "win1252": "windows-1252",
		"ansi": "windows-1252", "latin1": "windows-1252", "Latin-1": "windows-1252", "ISO-8859-1": "windows-1252", "iso8859-15": "iso-8859-15",
		"latin2": "iso-8859-2", "cp1250": "windows-1250", "cp1251": "windows-1251", "sjis": "shift_jis", "Shift-JIS": "shift_jis", "cp932": "shift_jis",
		"gb2312": "gbk", "GBK": "gbk", "cp936": "gbk", "gb18030": "gb18030", "euckr": "euc-kr", "cp949": "euc-kr", "Big5": "big5", "cp950": "big5",
		"euc-jp": "euc-jp", "koi8-r": "koi8-r", "cp866": "ibm866", "cp437": "cp437", "ibm437": "cp437", "cp850": "cp850", "ibm850": "cp850", "UTF8": "UTF-8", "utf-8": "UTF-8", "utf_16": "UTF-16",
		"utf-16be": "UTF-16BE", "macintosh": "macintosh", "mac": "macintosh",
	} {
		e, err := named(name)
		require.NoError(t, err, name)
		require.Equal(t, want, e.name, name)
	}
}

// TestNotUTF8: reading ends at the first byte that is not UTF-8, with an error that names the probable encoding.
func TestNotUTF8(t *testing.T) {
	late := strings.Repeat("1,plain\n", 100_000)
	for text, encoding := range map[string]string{
		"id,name\n1,café\n":                           "windows-1252",
		"name\nMüller\nGroß\nJäger\n":                 "windows-1252",
		"{\"w\":\"café\"}\n":                          "windows-1252",
		"name\nSão Paulo\nPeñíscola\n":                "windows-1252",
		"miasto\nŁódź\nGdańsk\nŚwinoujście\nPoznań\n": "windows-1250",
		"город\nМосква\nСанкт-Петербург\nКазань\n":    "windows-1251",
		"都市\n東京都\nおおさか\nキャベツ\n":                       "shift_jis",
		"城市,国家\n北京市,中国\n上海市,中国\n这是一个城市\n":             "gbk",
		"도시,나라\n서울특별시,대한민국\n부산광역시,대한민국\n":             "euc-kr",
		"城市\n臺北市\n高雄市\n這是一個城市，我們在這裡生活\n":              "big5",
		late + "2,Jörg\n":             "windows-1252",
		"Ärzte\n" + late + "2,Jörg\n": "windows-1252",
	} {
		content := in(t, encoding, text)
		openBoth(t, content, Options{}, func(t *testing.T, f *File) {
			got, err := readAll(f.Text)
			var e *EncodingError
			require.ErrorAs(t, err, &e)
			at := strings.IndexFunc(text, func(r rune) bool { return r > 127 })
			require.Equal(t, text[:at], got)
			require.EqualValues(t, strings.Count(text[:at], "\n")+1, e.Line)
			require.EqualValues(t, at, e.Offset)
			before := text[strings.LastIndexAny(text[:at], "\n,\"")+1 : at]
			require.ErrorContains(t, err, encoding+` ("`+before+string([]rune(text[at:])[0]))
		})
		openBoth(t, content, Options{Encoding: encoding}, func(t *testing.T, f *File) {
			got, err := readAll(f.Text)
			require.NoError(t, err)
			require.True(t, text == got)
		})
	}
}

// TestWrongEncoding: if the named encoding is wrong, reading fails; no character is replaced silently.
func TestWrongEncoding(t *testing.T) {
	for name, c := range map[string]struct{ content, encoding, want string }{
		"Western as Japanese":  {"a\nb\ncaf\xe9\n", "sjis", "line 3 is not shift_jis; --encoding names another one"},
		"half a pair":          {in16("\ufeffab\n", true) + "\x00\xd8x\x00", "", "line 2 is not UTF-16"},
		"half a character":     {in16("\ufeffab\n", true) + "x", "", "line 2 is not UTF-16"},
		"CR line ends":         {"a\rb\rcaf\xe9\r", "", "line 3 is not UTF-8 (byte 0xE9); correct the line if the rest of the file is UTF-8, or set --encoding, for example to windows-1252 (\"café\"), "},
		"Czech":                {in(t, "windows-1250", "jméno;město\nJiří;Plzeň\n"), "", `windows-1250 ("jméno")`},
		"Polish":               {in(t, "windows-1250", "imię;miasto\nŁukasz;Łódź\n"), "", `windows-1250 ("imię")`},
		"French":               {in(t, "windows-1252", "prénom;ville\nHélène;Nîmes\nZoë;Besançon\n"), "", `windows-1252 ("prénom")`},
		"several languages":    {in(t, "windows-1252", "name;city\nJosé;São Paulo\nSøren;Århus\nJürgen;Köln\n"), "", `windows-1252 ("José")`},
		"a character cut off":  {"a\nb\xc3", "", "line 2 is not UTF-8"},
		"UTF-8 called Chinese": {"a\n\xff\xff\n", "gbk", "line 2 is not gbk"},
	} {
		t.Run(name, func(t *testing.T) {
			openBoth(t, c.content, Options{Encoding: c.encoding}, func(t *testing.T, f *File) {
				_, err := readAll(f.Text)
				require.ErrorAs(t, err, new(*EncodingError))
				require.ErrorContains(t, err, c.want)
			})
		})
	}
}

// TestEncodingOfUTF8: a legacy encoding that is named for a UTF-8 text causes a note.
func TestEncodingOfUTF8(t *testing.T) {
	for content, want := range map[string]int{people: 1, "id,name\n1,cafe\n": 0, in(t, "windows-1252", people): 0} {
		var notes []string
		f, err := Open("-", Options{Encoding: "latin1", Stdin: strings.NewReader(content), Note: func(s string) { notes = append(notes, s) }})
		require.NoError(t, err)
		_, err = readAll(f.Text)
		require.NoError(t, err)
		require.Len(t, notes, want)
	}
}

// TestSmallFileWithoutEnd: a small compressed file with thousands of times its size of text is refused after a limit.
func TestSmallFileWithoutEnd(t *testing.T) {
	raw := &counter{n: 100}
	r := &decompressed{in: strings.NewReader(strings.Repeat("x", 1<<20)), name: "gzip", raw: raw, free: 1 << 19}
	n, err := io.Copy(io.Discard, r)
	require.ErrorContains(t, err, "the text of the gzip file is more than 500 times as large as the file; if that is right, decompress it first")
	require.LessOrEqual(t, n, int64(1<<19))
	raw.n = 1 << 12
	_, err = io.Copy(io.Discard, &decompressed{in: strings.NewReader(strings.Repeat("x", 1<<20)), name: "gzip", raw: raw, free: 1 << 19})
	require.NoError(t, err)
}

func FuzzText(f *testing.F) {
	for _, s := range []string{people, gzipped(people), zstandard(people), in16("\ufeff"+people, true), in16(people, false), "a\xff", "PK\x03\x04"} {
		f.Add([]byte(s), "")
		f.Add([]byte(s), "sjis")
	}
	f.Fuzz(func(t *testing.T, content []byte, encoding string) {
		in, err := Open("-", Options{Stdin: bytes.NewReader(content), Encoding: encoding})
		if err != nil {
			return
		}
		defer in.Close()
		first, err1 := readAll(in.Preview)
		second, err2 := readAll(in.Text)
		if first != second || (err1 == nil) != (err2 == nil) {
			t.Fatalf("two readings differ: %q, %v; %q, %v", first, err1, second, err2)
		}
		if !strings.HasPrefix(strings.ToValidUTF8(first, "\x00broken"), first) {
			t.Fatalf("not UTF-8: %q", first)
		}
	})
}
