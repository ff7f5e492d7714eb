package columns

import (
	"context"

	"github.com/locuskv/locus/internal/record/packed"
)

// Needs says what a function reads of each record.
type Needs struct {
	Fields  []Field // may be empty, as for a count; the caller must not change it
	Records bool    // the function also reads the packed records of every block
}

// Block is a sequence of records in key order, as columns. A function neither changes nor retains it.
type Block struct {
	Len     int       // the number of records
	Columns []*Column // one for each of Needs.Fields, in that order
	// Records is the packed batch of all records, with user keys. It may be nil unless Needs.Records is set.
	Records []byte
	// Start tells the block from the others of its run, also if they have equal columns. It is the position in the key
	// space at which the block begins, and seeds the random numbers of a function.
	Start []byte

	// Sample and Load serve diagnostics, such as the key of a value with the wrong type. They are required if Records
	// is nil. Sample is the result of SampleOf, and Load reads what Records would be.
	Sample []byte
	Load   func() ([]byte, error)
}

// Consumer is implemented by accumulators and mappings that may be able to take blocks.
type Consumer interface {
	// Needs returns false if the function takes only packed batches. Its result is the same for all accumulators and
	// mappings of one function with one argument.
	Needs() (Needs, bool)
}

// Accumulator is an optional interface of udf.Accumulator and udf.Fold. AddBlock has the effect that Add has with the
// same records, and calls of the two may be mixed.
type Accumulator interface {
	Consumer
	AddBlock(ctx context.Context, b *Block) error
}

// Mapping is an optional interface of udf.Mapping. MapBlock returns what Map returns for the same records, and has the
// same limit on its outputs.
type Mapping interface {
	Consumer
	MapBlock(ctx context.Context, b *Block) (outputs [][]byte, err error)
}

// Bounds of a sample.
const (
	sampleRecords = 4
	sampleBytes   = 8 << 10
)

// SampleOf returns the first few records of a packed batch, as a part of it. It is empty if the first record is large.
func SampleOf(batch []byte) []byte {
	size := 0
	r := packed.NewReader(batch)
	for i := 0; i < sampleRecords && r.Next() && size+len(r.Record()) <= sampleBytes; i++ {
		size += len(r.Record())
	}
	return batch[:size:size]
}
