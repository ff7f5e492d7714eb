package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

const (
	// readBuffer is the size of one read.
	readBuffer = 64 << 10
	// sniff is the number of bytes that are examined to detect the encoding.
	sniff = 4 << 10
	// maxCompressions bounds how many times a file may be compressed. Once is usual, and twice is a common mistake.
	maxCompressions = 2
)

// form is how the text is stored in a file: its compression and encoding. The first pass detects it, and the later ones
// reuse it, because they can't wait until enough of a stream has arrived to detect it again.
type form struct {
	compressions []*compression // compressions, the outermost first
	// encoding was named by the user, or detected.
	encoding *encoding
	named    bool
	// mark is the length of the byte order mark.
	mark int
	// alsoUTF8 says that a legacy encoding was named for a text that is probably UTF-8.
	alsoUTF8 bool
	// bson says that the content is not text, and is returned as it is.
	bson bool
	// declares is Options.Declares.
	declares bool
}

func (f *form) decodes() bool {
	return !f.bson && (!f.declares || f.named || f.mark > 0 || f.encoding != &plain)
}

// reset drops what was detected.
func (f *form) reset() {
	f.compressions, f.mark = nil, 0
	if !f.named {
		f.encoding = nil
	}
}

// String describes the encoding and the compression. It is empty for plain UTF-8.
func (f *form) String() string {
	var words []string
	if f.encoding != nil && f.encoding != &plain {
		words = append(words, f.encoding.name)
	}
	for _, p := range f.compressions {
		words = append(words, p.name)
	}
	return strings.Join(words, ", ")
}

// find detects the form of a file and returns its text. An error says why the file can't be read, and what to do
// instead.
func (f *form) find(raw io.Reader) (io.ReadCloser, error) {
	chain := newChain(raw)
	for {
		head := chain.peek(sniff)
		if f.bson && isBSON(head) { // its length may look like the beginning of any other format
			return chain, nil
		}
		p := findCompression(head)
		if p == nil {
			if err := refuse(head); err != nil {
				return nil, errors.Join(err, chain.Close())
			}
			if f.bson {
				return chain, nil
			}
			f.findEncoding(head)
			f.alsoUTF8 = f.named && f.encoding != &plain && !f.encoding.wide && validStart(head) && bytes.ContainsFunc(head, func(r rune) bool { return r >= utf8.RuneSelf })
			if err := f.refuseBinary(head); err != nil {
				return nil, errors.Join(err, chain.Close())
			}
			return f.decode(chain)
		}
		if len(f.compressions) == maxCompressions {
			return nil, errors.Join(fmt.Errorf("the file is compressed more than %d times: decompress it first", maxCompressions), chain.Close())
		}
		if err := chain.decompress(p); err != nil {
			return nil, errors.Join(err, chain.Close())
		}
		f.compressions = append(f.compressions, p)
	}
}

// open returns the text of a file whose form is known.
func (f *form) open(raw io.Reader) (io.ReadCloser, error) {
	chain := newChain(raw)
	for _, p := range f.compressions {
		if err := chain.decompress(p); err != nil {
			return nil, errors.Join(err, chain.Close())
		}
	}
	return f.decode(chain)
}

// decode decodes the decompressed text.
func (f *form) decode(c *chain) (io.ReadCloser, error) {
	if !f.decodes() {
		return c, nil
	}
	if _, err := c.in.Discard(f.mark); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &text{checker: newChecker(f.encoding.decode(c.in), f.encoding), chain: c}, nil
}

// text reads a text in UTF-8.
type text struct {
	*checker
	chain *chain
}

// Close releases the decompressors, not the file.
func (t *text) Close() error { return t.chain.Close() }

// chain is a file and the decompressors on top of it.
type chain struct {
	in     *bufio.Reader
	raw    *counter
	closes []func()
}

func newChain(raw io.Reader) *chain {
	c := &counter{in: raw}
	return &chain{in: bufio.NewReaderSize(c, readBuffer), raw: c}
}

func (c *chain) Read(p []byte) (int, error) { return c.in.Read(p) }

// peek returns the next n bytes without using them: fewer at the end, before an error, or if a stream pauses.
func (c *chain) peek(n int) []byte {
	b, _ := c.in.Peek(n) // reading past these bytes returns the error again
	return b
}

// decompress adds a decompressor.
func (c *chain) decompress(p *compression) error {
	r, closed, err := p.open(c.in)
	if err != nil {
		return damage(p.name, err)
	}
	c.closes = append(c.closes, closed)
	c.in = bufio.NewReaderSize(&decompressed{in: r, name: p.name, raw: c.raw, free: freeText}, readBuffer)
	return nil
}

func (c *chain) Close() error {
	for i := len(c.closes) - 1; i >= 0; i-- {
		c.closes[i]()
	}
	c.closes = nil
	return nil
}
