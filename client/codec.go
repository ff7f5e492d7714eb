package client

import (
	"fmt"
	"reflect"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/text/exactjson"
)

// Codec is the encoding of a function's argument and result. It has to be the codec that the function was declared
// with. A Codec is also an option of NewFunc and NewRangeFunc.
type Codec uint8

// The codecs.
const (
	// JSON is encoding/json, for any type. It is the default. JSON carries only UTF-8 strings: an argument with invalid
	// UTF-8 is refused with *InvalidArgumentError, and a result with *ResultError. Keep such bytes in a []byte, which
	// JSON carries as base64, or use Raw.
	JSON Codec = iota
	// Proto is protobuf, for pointers to generated messages.
	Proto
	// Raw sends the bytes unchanged, for []byte and string.
	Raw
)

var wireCodecs = map[Codec]locuspb.Codec{
	JSON: locuspb.Codec_JSON, Proto: locuspb.Codec_PROTO, Raw: locuspb.Codec_RAW,
}

// encode encodes an argument. The result shares no memory with it.
func encode[T any](c Codec, v T) ([]byte, error) {
	switch c {
	case JSON:
		b, err := exactjson.Marshal(v)
		if err != nil {
			return nil, &InvalidArgumentError{Reason: "the argument can't be encoded: " + err.Error()}
		}
		return b, nil
	case Proto:
		m, ok := any(v).(proto.Message)
		if !ok {
			return nil, &InvalidArgumentError{Reason: fmt.Sprintf("%T is not a protobuf message", v)}
		}
		b, err := proto.Marshal(m)
		if err != nil {
			return nil, &InvalidArgumentError{Reason: "the argument can't be encoded: " + err.Error()}
		}
		return b, nil
	case Raw:
		switch x := any(v).(type) {
		case []byte:
			return append([]byte(nil), x...), nil
		case string:
			return []byte(x), nil
		}
		return nil, &InvalidArgumentError{Reason: fmt.Sprintf("%T is neither []byte nor string, as the codec Raw requires", v)}
	}
	return nil, &InvalidArgumentError{Reason: fmt.Sprintf("codec %d is unknown", c)}
}

// decode decodes a result. If that fails, the function may still have had its effects, so the error is a *ResultError
// and never an *InvalidArgumentError.
func decode[T any](c Codec, b []byte) (T, error) {
	var v T
	switch c {
	case JSON:
		if err := exactjson.Unmarshal(b, &v); err != nil {
			return v, &ResultError{Cause: err}
		}
		return v, nil
	case Proto:
		t := reflect.TypeFor[T]()
		if t.Kind() != reflect.Pointer {
			return v, &ResultError{Cause: fmt.Errorf("%s is not a pointer to a protobuf message", t)}
		}
		v, _ = reflect.New(t.Elem()).Interface().(T)
		m, ok := any(v).(proto.Message)
		if !ok {
			return v, &ResultError{Cause: fmt.Errorf("%s is not a protobuf message", t)}
		}
		if err := proto.Unmarshal(b, m); err != nil {
			return v, &ResultError{Cause: err}
		}
		return v, nil
	}
	switch x := any(&v).(type) {
	case *[]byte:
		*x = nonNil(b)
	case *string:
		*x = string(b)
	default:
		return v, &ResultError{Cause: fmt.Errorf("%T is neither []byte nor string, as the codec Raw requires", v)}
	}
	return v, nil
}

// ResultError says that a function ran and took effect, but its result can't be decoded as the type that the caller
// expects.
type ResultError struct{ Cause error }

func (e *ResultError) Error() string {
	return "locus: the function's result can't be decoded: " + e.Cause.Error()
}
func (e *ResultError) Unwrap() error { return e.Cause }
