package backup

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// kind says what a file of a repository is. It is part of the file's header.
type kind byte

const (
	planFile        kind = 'p'
	partFile        kind = 'r'
	manifestFile    kind = 'm'
	dataFile        kind = 'd'
	functionFile    kind = 'f'
	entriesFile     kind = 'e'
	segmentFile     kind = 's'
	definitionsFile kind = 'c'
)

// The header of a file. It is a skippable frame of zstd, so that "zstd -d" reads files that are not sealed.
//
//	u32 0x184D2A5B | u32 44 | "locusbak" | u8 format | u8 kind | u8 sealed | u8 0 | SHA-256 of what follows
const (
	headerLen     = 52
	skippable     = 0x184D2A5B
	signature     = "locusbak"
	formatVersion = 1
	// These are the formats of some plans and manifests; see plan.format.
	formatWithTables      = 2
	formatWithStrictRules = 4 // the checksum does not cover the format, so any two formats differ in two bits
	// formatWithInlineJobs is that of some data files and segments; see formatOfRecords.
	formatWithInlineJobs = 8
)

var knownFormats = []byte{formatVersion, formatWithTables, formatWithStrictRules, formatWithInlineJobs}

// formatOfRecords returns the format of a data file or a segment. Earlier releases would restore a job with an inline
// payload into a cluster that discards it, so a file with such a job has a format that they refuse.
func formatOfRecords(inlineJobs bool) byte {
	if inlineJobs {
		return formatWithInlineJobs
	}
	return formatVersion
}

// maxContent is the greatest size of the content of any file, in bytes. It is that of a manifest: 256 MiB describe some
// 15 TB of records.
const maxContent = 256 << 20

// saltLen is the number of random bytes that follow the header of a sealed file.
const saltLen = 32

// The purposes of what is derived from a key file. Neither value tells anything of the other, or of the key file.
const (
	sealing  = "locus backup, format 1"
	checking = "locus backup, check value"
)

// codec makes the files of a repository from their contents, and reads them.
type codec struct {
	secret   []byte // of the key file; nil: files are not sealed
	packer   *zstd.Encoder
	unpacker *zstd.Decoder
	large    *zstd.Decoder // for contents above maxFileData
}

func newCodec(secret []byte) *codec {
	atOnce := runtime.GOMAXPROCS(0)
	packer, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(atOnce))
	unpacker, wrong := zstd.NewReader(nil, zstd.WithDecoderConcurrency(atOnce), zstd.WithDecoderMaxMemory(maxFileData))
	large, wrongToo := zstd.NewReader(nil, zstd.WithDecoderConcurrency(atOnce), zstd.WithDecoderMaxMemory(maxContent))
	if err = cmp.Or(err, wrong, wrongToo); err != nil {
		panic(fmt.Sprintf("backup: %v", err)) // these options are right
	}
	return &codec{secret: secret, packer: packer, unpacker: unpacker, large: large}
}

// encode appends the file with the given content to dst, which is empty. The name is that in the repository: a sealed
// file can't be read under another one.
func (c *codec) encode(dst []byte, k kind, name string, content []byte) []byte {
	return c.encodePaced(dst, formatVersion, k, name, content, nil)
}

// packedAtOnce is how much is compressed between two pauses. That takes a processor for a millisecond or two.
const packedAtOnce = 256 << 10

// encodePaced is encode with a format and pauses. Unless pause is nil, it is called after each part of the content that was compressed,
// with the number of its bytes. The parts become frames of their own, which readers of zstd join.
func (c *codec) encodePaced(dst []byte, format byte, k kind, name string, content []byte, pause func(bytes int)) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, skippable)
	dst = binary.LittleEndian.AppendUint32(dst, headerLen-8)
	dst = append(dst, signature...)
	dst = append(dst, format, byte(k), 0, 0)
	dst = append(dst, make([]byte, sha256.Size)...)
	if c.secret == nil {
		dst = c.pack(dst, content, pause)
	} else {
		dst[sealedAt] = 1
		dst = append(dst, make([]byte, saltLen)...)
		_, _ = rand.Read(dst[headerLen:]) // never fails
		body := len(dst)
		aead := c.aead(dst[headerLen:body])
		dst = c.pack(dst, content, pause)
		dst = aead.Seal(dst[:body], nonce(aead), dst[body:], associated(dst, name))
	}
	sum := sha256.Sum256(dst[headerLen:])
	copy(dst[sumAt:], sum[:])
	return dst
}

func (c *codec) pack(dst, content []byte, pause func(bytes int)) []byte {
	for pause != nil && len(content) > packedAtOnce {
		dst = c.packer.EncodeAll(content[:packedAtOnce], dst)
		content = content[packedAtOnce:]
		pause(packedAtOnce)
	}
	return c.packer.EncodeAll(content, dst)
}

// Where the header has its fields.
const (
	versionAt = 16
	kindAt    = 17
	sealedAt  = 18
	zeroAt    = 19
	sumAt     = 20
)

// Reasons why a file can't be read.
var (
	errTooLarge = errors.New("it is larger than any file of its kind")
	errForeign  = errors.New("it is not a file of a Locus backup")
	errDamaged  = errors.New("it is damaged: its content does not match its checksum")
	errOtherKey = errors.New("the key file does not decrypt it: it was encrypted with another key, or was moved")
	errSealed   = errors.New("it is encrypted, and no key file was given")
	errUnsealed = errors.New("it is not encrypted, although a key file was given: anybody could have written it")
)

// decode returns the content of a file, which has at most limit bytes.
func (c *codec) decode(k kind, name string, file []byte, limit int64) ([]byte, error) {
	if err := checkHeader(k, file); err != nil {
		return nil, err
	}
	body := file[headerLen:]
	switch sealed := file[sealedAt] == 1; {
	case sealed && c.secret == nil:
		return nil, errSealed
	case !sealed && c.secret != nil:
		return nil, errUnsealed
	case sealed:
		if len(body) < saltLen {
			return nil, errForeign
		}
		aead := c.aead(body[:saltLen])
		open, err := aead.Open(nil, nonce(aead), body[saltLen:], associated(file, name))
		if err != nil {
			return nil, errOtherKey
		}
		body = open
	}
	unpacker := c.unpacker
	if limit > maxFileData {
		unpacker = c.large
	}
	content, err := unpacker.DecodeAll(body, nil)
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) || err == nil && int64(len(content)) > limit {
		err = errTooLarge
	}
	return content, err
}

// describe returns what a manifest says of a file.
func describe(file []byte) stored {
	return stored{Sum: bytes.Clone(file[sumAt:headerLen]), Stored: int64(len(file))}
}

// checkHeader checks the header of a file, and the checksum in it.
func checkHeader(k kind, file []byte) error {
	if len(file) < headerLen || binary.LittleEndian.Uint32(file) != skippable || binary.LittleEndian.Uint32(file[4:]) != headerLen-8 ||
		string(file[8:versionAt]) != signature {
		return errForeign
	}
	if v := file[versionAt]; !slices.Contains(knownFormats, v) {
		const advice = "use the release that wrote it, or a newer one"
		latest := slices.Max(knownFormats)
		return fmt.Errorf("it has format %d, and this program reads up to format %d: %s", v, latest, advice)
	}
	if file[kindAt] != byte(k) || file[sealedAt] > 1 || file[zeroAt] != 0 {
		return errForeign
	}
	if sum := sha256.Sum256(file[headerLen:]); !bytes.Equal(sum[:], file[sumAt:headerLen]) {
		return errDamaged
	}
	return nil
}

// aead returns the cipher of one file. The key is used for this file alone, because the salt is random, so the nonce may
// be the same in all files.
func (c *codec) aead(salt []byte) cipher.AEAD {
	block, err := aes.NewCipher(c.derive(salt, sealing))
	if err != nil {
		panic(fmt.Sprintf("backup: %v", err)) // fails for wrong lengths only
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic(fmt.Sprintf("backup: %v", err))
	}
	return aead
}

// check returns the salt and a value by which the key file is known again.
func (c *codec) check(salt []byte) []byte {
	return append(bytes.Clone(salt), c.derive(salt, checking)...)
}

// derive returns 32 bytes for one purpose.
func (c *codec) derive(salt []byte, purpose string) []byte {
	key, err := hkdf.Key(sha256.New, c.secret, salt, purpose, 32)
	if err != nil {
		panic(fmt.Sprintf("backup: %v", err)) // fails for keys that are too long only
	}
	return key
}

func nonce(aead cipher.AEAD) []byte { return make([]byte, aead.NonceSize()) }

// associated is what the seal covers besides the content: the kind of the file, and its name.
func associated(file []byte, name string) []byte {
	return append(append([]byte{}, file[:sumAt]...), name...)
}
