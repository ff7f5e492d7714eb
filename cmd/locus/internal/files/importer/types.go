package importer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// Comma is the type of columns of numbers with a decimal comma, as 21,75 and 1.234,5.
const Comma Type = "comma"

// column is one column of a table.
type column struct {
	name string
	// title is the name in the header. It may be empty, or the same as that of another column.
	title string
	// label is the name as a JSON string, between a comma and a colon.
	label []byte
	kind  Type
	// typed says that the user has set the type.
	typed bool
	// asWritten says that the numbers are valid JSON unchanged.
	asWritten bool
	// ambiguous says that a value such as 45.000 is an error, because the caller would take it for 45.
	ambiguous bool
	// required and hasJSON say that the column is among Options.Required and Options.JSON.
	required, hasJSON bool
	// why explains why a column with numbers is text, or how its numbers were read.
	why string
	// missing is the first record without a value in this column, as the first pass found it. It has no Value.
	missing Record
	// longest is the record with the longest text in the first pass, and longestLen the number of its bytes.
	longest    Record
	longestLen int
	// seen is shared by the columns of this name in all files of an import.
	seen *profile
}

// profile summarizes the values of a column.
type profile struct {
	file    string // name of the file that is read, if there are several
	sign    string // sign of the values' currency, if they have one
	values  int64  // number of values that are not empty
	numbers int64
	have    notation
	// written detects numbers that are written in several ways. That counts within one file only: programs write whole
	// numbers as 3 in one file and as 3.0 in the next, if a value is missing there.
	written decimals
	// points and commas are the same for numbers such as 1.234 and 1,234. They count if that sign turns out to be the
	// decimal sign of the column.
	points, commas decimals
	// zeros has barePoint and zeroPoint if they occur in the file.
	zeros notation
	// rewritten says that an earlier file has a number in several ways: if the point is the decimal sign, and if the
	// comma is.
	rewritten [2]bool
	// odd is the first value that is not a number, or the first in a second notation.
	odd sample
	// guarded says that a value was written as ="123", to be a text in spreadsheets too.
	guarded bool
	// missing has the different texts for no value, without the spaces around them, unless there are other texts or more.
	missing [4]string
	// words says that there are others.
	words bool
	// null is the first value that databases write where there is none.
	null sample
	// spaced is the first value that begins or ends with a space.
	spaced sample
	// cut is the first number from which a spreadsheet has dropped the last digits.
	cut  sample
	last sample // the latest number with a decimal comma or an ambiguous separator
}

// decimals has, for each number of significant decimals, a bit for each number of decimals that occurred: 2.4 and 2.40
// both have one significant decimal, and would become one number although their texts differ.
type decimals [16]uint32

// sample is a value of a table.
type sample struct {
	line int64
	text string
	file string // empty if there is only one
}

func (s sample) String() string {
	if s.file != "" {
		return fmt.Sprintf("%q in line %d of %s", s.text, s.line, s.file)
	}
	return fmt.Sprintf("%q in line %d", s.text, s.line)
}

func newSample(text []byte, line int64) sample {
	const most = 40
	if len(text) > most {
		text = append(bytes.ToValidUTF8(text[:most:most], nil), "..."...)
	}
	return sample{line: line, text: string(text)}
}

// settled is the number of values after which a text column is not examined any more.
const settled = 1000

// begin begins another file.
func (p *profile) begin(file string) {
	p.rewritten = [2]bool{p.twice(false), p.twice(true)}
	p.file = file
	p.written = decimals{}
	p.points = decimals{}
	p.commas = decimals{}
	p.zeros = 0
}

func (p *profile) sample(text []byte, line int64) sample {
	s := newSample(text, line)
	s.file = p.file
	return s
}

// add examines a value.
func (p *profile) add(text []byte, line int64) {
	p.values++
	if len(text) == 0 {
		p.addRare(numeral{notation: noNumber}, text, line)
		return
	}
	if (text[0] == ' ' || text[len(text)-1] == ' ') && p.spaced.line == 0 {
		p.spaced = p.sample(text, line)
	}
	if p.null.line == 0 && (string(text) == `\N` || string(text) == "NULL") {
		p.null = p.sample(text, line)
	}
	if p.words && p.values > settled {
		return
	}
	n := readNumeral(text)
	if n.notation == noNumber && (text[0] == ' ' || text[len(text)-1] == ' ') {
		n = readNumeral(bytes.Trim(text, " "))
	}
	if n.notation == wholeNumber && p.written[0]&^1 == 0 {
		p.have |= wholeNumber
		p.numbers++
		p.written[0] |= 1
		return
	}
	p.addRare(n, text, line)
}

func (p *profile) addRare(n numeral, text []byte, line int64) {
	if n.notation != noNumber {
		p.numbers++
	}
	if n.notation&(noNumber|tooLong) != 0 {
		if p.have&(noNumber|tooLong) == 0 {
			p.odd = p.sample(text, line)
		}
		p.have |= n.notation
		p.addMissing(string(text))
		return
	}
	if n.notation&^p.have != 0 && n.notation&(wholeNumber|pointDecimal|printedExponent) == 0 {
		p.last = p.sample(text, line)
	}
	if p.zeros |= n.notation & bothPoints; p.zeros == bothPoints && p.odd.line == 0 {
		p.odd = p.sample(text, line)
	}
	p.have |= n.notation
	if n.notation&printedExponent != 0 && p.cut.line == 0 && cutDigits.Match(text) {
		p.cut = p.sample(text, line)
	}
	if n.notation&(printedExponent|bareExponent) == 0 && n.significant < len(p.written) {
		i, bit := n.significant, uint32(1)<<min(n.decimals, 31)
		if before := p.written[i] | p.points[i] | p.commas[i]; before&^bit != 0 && before&bit == 0 && p.odd.line == 0 {
			p.odd = p.sample(text, line)
		}
		switch {
		case n.notation&pointEither != 0:
			p.points[i] |= bit
		case n.notation&commaEither != 0:
			p.commas[i] |= bit
		default:
			p.written[i] |= bit
		}
	}
}

// addMissing remembers a text that is no number if it stands for no value.
func (p *profile) addMissing(text string) {
	text = strings.TrimSpace(text)
	if p.words || text != "" && slices.Contains(p.missing[:], text) {
		return
	}
	free := slices.Index(p.missing[:], "")
	if p.words = free < 0 || !isMissing(text); !p.words {
		p.missing[free] = text
	}
}

// exceptMissing describes a column that has only numbers and a few texts for no value.
func (p *profile) exceptMissing() string {
	texts := slices.DeleteFunc(slices.Clone(p.missing[:]), func(s string) bool { return s == "" })
	but := []string{p.odd.String()}
	for _, text := range texts[1:] {
		but = append(but, strconv.Quote(text))
	}
	return fmt.Sprintf("all but %s are numbers: --null %s", english.WordSeries(but, "and"), shellWord(strings.Join(texts, ",")))
}

// twice says whether the column may contain one number in two notations, so that different texts would become equal.
// comma says that the comma is the decimal sign.
func (p *profile) twice(comma bool) bool {
	either, before := &p.points, p.rewritten[0]
	if comma {
		either, before = &p.commas, p.rewritten[1]
	}
	before = before || p.zeros == bothPoints
	for i, written := range p.written {
		before = before || bits.OnesCount32(written|either[i]) > 1
	}
	return before
}

// findType determines the type of a column from its profile. A decimal comma is accepted only if the comma does not
// separate the fields of the table.
func (c *column) findType(separator byte) {
	if c.typed {
		c.asWritten = false
		return
	}
	p := c.seen
	c.kind, c.asWritten = Text, false
	switch have := p.have; {
	case p.guarded:
	case have == 0 || p.numbers == 0 && !decorated.MatchString(p.odd.text):
	case have&tooLong != 0 && have&noNumber == 0:
		c.why = fmt.Sprintf("%s has more digits than a number keeps", p.odd)
	case have&noNumber != 0 && !p.words:
		c.why = p.exceptMissing()
	case have&noNumber != 0:
		if 2*p.numbers >= min(p.values, settled) || decorated.MatchString(p.odd.text) || p.numbers > 0 && isTotal([]byte(p.odd.text)) {
			c.why = fmt.Sprintf("%s is not a number", p.odd)
		}
	case p.twice(have&commaDecimal != 0) || have&bareExponent != 0:
		c.why = fmt.Sprintf("%s is a number in another notation; if all are numbers: --types %s", cmp.Or(p.odd, p.last), shellWord(c.name+"=number"))
	case have&^plain == 0:
		c.kind, c.asWritten = Number, true
	case have&commaDecimal != 0 && have&(pointDecimal|commaThousands) == 0:
		c.kind = Comma
		if separator == ',' {
			c.kind = Text
			c.why = fmt.Sprintf("%s has a decimal comma", p.last)
		}
	case have&commaDecimal == 0 && (have&commaEither == 0 || have&(commaThousands|pointDecimal) != 0):
		c.kind = Number
	default:
		c.why = c.twoWays()
	}
}

// twoWays explains that a value is a number with either decimal sign, and names the flags.
func (c *column) twoWays() string {
	why := fmt.Sprintf("%s can be read in two ways", c.seen.last)
	point, isPoint := appendNumber(nil, []byte(c.seen.last.text), '.')
	comma, isComma := appendNumber(nil, []byte(c.seen.last.text), ',')
	if isPoint && isComma && c.seen.have&(pointDecimal|commaThousands|commaDecimal) == 0 {
		why += fmt.Sprintf(": %s with --types %s, %s with --types %s", point, shellWord(c.name+"=number"), comma, shellWord(c.name+"=comma"))
	}
	return why
}

// shellWord quotes a text for a command line.
func shellWord(text string) string {
	if strings.Trim(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/.,=-_") == "" && !strings.HasPrefix(text, "=") {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// findTypes determines the types of all columns. 1.234 stays text if it may mean 1234: if other columns have decimal
// commas, or if the separator is ';', which is usual in countries with decimal commas, and no column has a decimal
// point.
func findTypes(columns []column, separator byte) {
	commas, points := false, false
	for i := range columns {
		c := &columns[i]
		c.findType(separator)
		commas = commas || c.kind == Comma
		points = points || c.kind == Number && c.seen.have&(pointDecimal|commaThousands) != 0
	}
	for i := range columns {
		c := &columns[i]
		switch {
		case c.typed || c.kind != Number || c.seen.have&pointEither == 0 || c.seen.have&(pointDecimal|commaThousands) != 0:
		case commas || separator == ';' && !points:
			c.kind, c.asWritten = Text, false
			c.why = c.twoWays()
		case !points:
			c.why = fmt.Sprintf("%s read with a decimal point", c.seen.last)
		}
	}
	for i := range columns {
		switch c := &columns[i]; {
		case c.why != "":
		case c.kind == Text && !c.typed && c.seen.null.line > 0:
			c.why = fmt.Sprintf("%s may stand for no value: --null %s", c.seen.null, shellWord(c.seen.null.text))
		case c.kind == Text && !c.typed && slices.Contains([]string{"true", "false"}, strings.ToLower(c.seen.odd.text)):
			c.why = fmt.Sprintf("%s is a string: --types %s", c.seen.odd, shellWord(c.name+"=bool"))
		case c.kind == Text && c.seen.spaced.line > 0:
			c.why = fmt.Sprintf("%s keeps its spaces", c.seen.spaced)
		case c.seen.cut.line > 0:
			c.why = fmt.Sprintf("%s seems to have lost digits in a spreadsheet", c.seen.cut)
		}
	}
}

// doubtsPoint says whether 45.000 may mean 45000 in a column whose type has been found.
func (t *table) doubtsPoint(c *column) bool {
	const points = pointDecimal | commaThousands
	if c.kind == Comma || c.typed && c.kind == Number || c.seen.have&points != 0 {
		return false
	}
	have := c.seen.have
	for _, other := range t.columns {
		if other.kind == Comma {
			return true
		}
		if !other.seen.words {
			have |= other.seen.have
		}
	}
	return have&points == 0 && (have&commaDecimal != 0 || t.dialect.separator == ';' || t.previewed && c.kind == Text)
}

// appendValue appends a value that is not empty as JSON.
func (c *column) appendValue(dst, text []byte) ([]byte, error) {
	switch {
	case c.ambiguous && readNumeral(bytes.TrimSpace(text)).notation&pointEither != 0:
		return dst, fmt.Errorf("field %q can be read in two ways: %s with --types %s, %s with --types %s",
			c.name, text, shellWord(c.name+"=number"), bytes.ReplaceAll(text, []byte("."), nil), shellWord(c.name+"=comma"))
	case c.hasJSON && json.Valid(text):
		return append(dst, text...), nil
	case c.hasJSON && bytes.IndexAny(text, "{[") == 0:
		return dst, fmt.Errorf("field %q: %q is not valid JSON; to keep it as text, add --types %s",
			c.name, newSample(text, 0).text, shellWord(c.name+"=text"))
	case c.kind == Text:
		return output.AppendText(dst, text), nil
	case c.kind == Bool:
		b, err := strconv.ParseBool(string(bytes.TrimSpace(text)))
		if err != nil {
			return dst, fmt.Errorf("field %q: %q is neither true nor false", c.name, newSample(text, 0).text)
		}
		return strconv.AppendBool(dst, b), nil
	case c.asWritten:
		if text[0] == ' ' || text[len(text)-1] == ' ' {
			text = bytes.Trim(text, " ")
		}
		if !isWhole(text) && !isNumber(string(text)) { // it was a number in the first pass
			return dst, fmt.Errorf("field %q: %q is not a number; did the file change while it was read?", c.name, newSample(text, 0).text)
		}
		return append(dst, text...), nil
	}
	decimal := byte('.')
	if c.kind == Comma {
		decimal = ','
	}
	if out, ok := appendNumber(dst, text, decimal); ok {
		return out, nil
	}
	plain, sign := undecorate(text)
	if sign != "" && c.seen.sign != "" && sign != c.seen.sign {
		return dst, fmt.Errorf("field %q: %q is in another currency than the values in %s before it", c.name, newSample(text, 0).text, c.seen.sign)
	}
	if sign != "" {
		c.seen.sign = sign
	}
	if out, ok := appendNumber(dst, plain, decimal); ok {
		return out, nil
	}
	return dst, fmt.Errorf("field %q: %q is not a number of type %q", c.name, newSample(text, 0).text, c.kind)
}

// isWhole says whether a text is an integer in JSON's notation, as most numbers are.
func isWhole(text []byte) bool {
	if len(text) > 0 && text[0] == '-' {
		text = text[1:]
	}
	for _, c := range text {
		if c-'0' > 9 {
			return false
		}
	}
	return len(text) > 0 && (text[0] != '0' || len(text) == 1)
}
