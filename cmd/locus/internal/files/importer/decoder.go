package importer

// Decoder reads a file that is not text, in a format that another package knows.
type Decoder interface {
	// Next returns the next record, or io.EOF after the last. A record without a key has a JSON object without white
	// space as its value.
	Next() (Record, error)
	Found() Found
	Close() error
}

// DecoderPlan returns the plan to read a file with the decoder that open returns.
func DecoderPlan(o Options, open func() (Decoder, error)) *Plan {
	return &Plan{options: o, decoder: open}
}

// decoderReader finds the fields of a decoder's records.
type decoderReader struct {
	in     Decoder
	fields fieldReader
}

func (r *decoderReader) next() (Record, error) {
	rec, err := r.in.Next()
	if err == nil && rec.Key == nil {
		rec.object, err = r.fields.read(rec.Value)
	}
	return rec, err
}

func (r *decoderReader) found() Found { return r.in.Found() }
func (r *decoderReader) close() error { return r.in.Close() }
