package bare

import (
	"github.com/locuskv/locus/udf/internal/shape"
)

// Kind says what data a function may access.
type Kind = shape.Kind

// Codec says how a function's argument and result are encoded. The host checks it, and people read it in listings.
type Codec = shape.Codec

// Option is an optional part of a function's declaration. Package guest has the options (guest.Reads and others).
type Option = shape.Option

// The kinds that Handle takes.
const (
	KindPure      = shape.KindPure
	KindReadOnly  = shape.KindReadOnly
	KindReadWrite = shape.KindReadWrite
)

// The codecs.
const (
	CodecRaw   = shape.CodecRaw
	CodecJSON  = shape.CodecJSON
	CodecProto = shape.CodecProto
)

// CodeBadArgument is the code of the error for an argument that the function can't decode: the caller gets an
// invalid-argument error.
const CodeBadArgument = shape.CodeBadArgument

// CallFunc serves a call. arg is valid until it returns. The result must stay valid until the next call.
type CallFunc func(tx *Tx, arg []byte) (result []byte, err error)

// BeginFunc decodes the argument of a range function and returns the neutral accumulator.
type BeginFunc func(arg []byte) (Fold, error)

// Fold is an accumulator of a running range function.
type Fold interface {
	// Add adds the records of a packed batch, which is valid until Add returns.
	Add(batch []byte) error
	// Merge adds an accumulator of the same run that Encode returned.
	Merge(encoded []byte) error
	Encode() ([]byte, error)
	Result() ([]byte, error)
}

// BeginMapFunc decodes the argument of a map function, and returns the function for its batches.
type BeginMapFunc func(arg []byte) (MapFunc, error)

// MapFunc computes the outputs of a packed batch, which is valid until it returns. emit does not retain the output.
type MapFunc func(batch []byte, emit func(output []byte)) error

// Error returns an error with a code for the caller. Any other error has the code 0.
func Error(code int, msg string) error { return &shape.Error{Code: code, Message: msg} }

// function is a registered function. Exactly one of call, begin and beginMap is set.
type function struct {
	shape.Entry
	call     CallFunc
	begin    BeginFunc
	beginMap BeginMapFunc
}

// functions holds the registered functions in the order of registration. Only init functions write it, and a guest
// has one goroutine, so it needs no lock.
var functions []function

// Handle registers a pure, read-only or read-write function. It panics if the name is invalid or taken, and the host
// reports the panic when the module is registered.
func Handle(name string, kind Kind, codec Codec, f CallFunc, options ...Option) {
	if kind >= shape.KindRange {
		panic("locus guest: range functions are registered with HandleRange, map functions with HandleMap")
	}
	register(function{Entry: entryOf(name, kind, codec, options), call: f})
}

// HandleRange registers a range function. It panics as Handle does.
func HandleRange(name string, codec Codec, begin BeginFunc, options ...Option) {
	register(function{Entry: entryOf(name, shape.KindRange, codec, options), begin: begin})
}

// HandleMap registers a map function. It panics as Handle does.
func HandleMap(name string, codec Codec, begin BeginMapFunc, options ...Option) {
	register(function{Entry: entryOf(name, shape.KindMap, codec, options), beginMap: begin})
}

// entryOf returns a function's entry in the manifest. codec is its codec, whatever codec the options set.
func entryOf(name string, kind Kind, codec Codec, options []Option) shape.Entry {
	o := shape.Collect(options)
	return shape.Entry{Name: name, Kind: kind, Codec: codec, Capabilities: o.Capabilities, Columns: o.Columns}
}

func register(f function) {
	if reason := shape.CheckName(f.Name); reason != "" {
		panic("locus guest: the function name \"" + f.Name + "\" " + reason)
	}
	if lookup(f.Name) != nil {
		panic("locus guest: two functions are named " + f.Name)
	}
	functions = append(functions, f)
}

func lookup(name string) *function {
	for i := range functions {
		if functions[i].Name == name {
			return &functions[i]
		}
	}
	return nil
}

// DescribeApp returns the definition of the module's app. Package app sets it.
var DescribeApp func([]shape.Entry) string

// Manifest returns the manifest of the registered functions.
func Manifest() []byte {
	entries := make([]shape.Entry, len(functions))
	for i, f := range functions {
		entries[i] = f.Entry
	}
	if DescribeApp != nil && len(entries) > 0 {
		entries[0].App = DescribeApp(entries)
	}
	return shape.AppendManifest(nil, entries)
}

// Columns returns the columns that a registered function declares. If there are any, it takes column batches instead of
// packed batches. It is for tests.
func Columns(name string) []shape.Column {
	if f := lookup(name); f != nil {
		return f.Columns
	}
	return nil
}

// Invoke calls a registered function with a Host, as the exported entry does in a guest. It is for tests.
func Invoke(name string, h Host, arg []byte) ([]byte, error) {
	f := lookup(name)
	if f == nil || f.call == nil {
		return nil, &shape.Error{Message: "no call function is named " + name}
	}
	tx := &Tx{host: h}
	result, err := f.call(tx, arg)
	if failed := tx.end(); failed != nil {
		return nil, failed
	}
	return result, err
}

// Begin begins a run of a registered range function. It is for tests.
func Begin(name string, arg []byte) (Fold, error) {
	f := lookup(name)
	if f == nil || f.begin == nil {
		return nil, &shape.Error{Message: "no range function is named " + name}
	}
	return f.begin(arg)
}

// BeginMap begins a run of a registered map function. It is for tests.
func BeginMap(name string, arg []byte) (MapFunc, error) {
	f := lookup(name)
	if f == nil || f.beginMap == nil {
		return nil, &shape.Error{Message: "no map function is named " + name}
	}
	return f.beginMap(arg)
}
