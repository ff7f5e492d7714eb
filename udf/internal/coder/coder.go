// Package coder encodes and decodes the arguments, results and accumulators of functions, for native functions
// (package udf) and for Go guests (package udf/guest). It supports JSON and raw bytes. Protobuf support is in package
// udf, because it would double the size of a guest.
package coder

import (
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Coder encodes and decodes values of type T. The value that Decode returns may alias data.
type Coder[T any] struct {
	Encode func(T) ([]byte, error)
	Decode func(data []byte) (T, error)
}

// JSON returns a coder that uses encoding/json, and refuses texts that are not UTF-8 instead of changing them. It decodes
// an empty input as null, so a call may omit the argument.
func JSON[T any]() Coder[T] {
	return Coder[T]{
		Encode: func(v T) ([]byte, error) {
			b, err := exactjson.Marshal(v)
			if isNumber(err) {
				err = fmt.Errorf("%w: JSON has neither infinities nor NaN", err)
			}
			return b, err
		},
		Decode: func(data []byte) (v T, err error) {
			if len(data) == 0 {
				return v, nil
			}
			return v, exactjson.Unmarshal(data, &v)
		},
	}
}

// Raw returns a coder for []byte, string, and types with MarshalBinary and UnmarshalBinary; false for others.
func Raw[T any]() (Coder[T], bool) {
	switch any(*new(T)).(type) {
	case []byte:
		return Coder[T]{
			Encode: func(v T) ([]byte, error) { return any(v).([]byte), nil },
			Decode: func(data []byte) (T, error) { return any(data).(T), nil },
		}, true
	case string:
		return Coder[T]{
			Encode: func(v T) ([]byte, error) { return []byte(any(v).(string)), nil },
			Decode: func(data []byte) (T, error) { return any(string(data)).(T), nil },
		}, true
	}
	return withMethods[T]()
}

func withMethods[T any]() (Coder[T], bool) {
	t := reflect.TypeFor[T]()
	if !t.Implements(reflect.TypeFor[encoding.BinaryMarshaler]()) {
		return Coder[T]{}, false
	}
	k := Coder[T]{Encode: func(v T) ([]byte, error) { return any(v).(encoding.BinaryMarshaler).MarshalBinary() }}
	unmarshaler := reflect.TypeFor[encoding.BinaryUnmarshaler]()
	switch {
	case t.Kind() == reflect.Pointer && t.Implements(unmarshaler):
		k.Decode = func(data []byte) (T, error) {
			v := reflect.New(t.Elem()).Interface()
			return v.(T), v.(encoding.BinaryUnmarshaler).UnmarshalBinary(data)
		}
	case reflect.PointerTo(t).Implements(unmarshaler):
		k.Decode = func(data []byte) (T, error) {
			v := new(T)
			err := any(v).(encoding.BinaryUnmarshaler).UnmarshalBinary(data)
			return *v, err
		}
	default:
		return Coder[T]{}, false
	}
	return k, true
}

// TypeName returns T's name, for error messages.
func TypeName[T any]() string { return reflect.TypeFor[T]().String() }

// Validate calls the method Validate of what a pointer leads to, if it has one. A nil pointer to such a value is invalid.
func Validate(pointer any) error {
	for v := reflect.ValueOf(pointer); v.Kind() == reflect.Pointer; v = v.Elem() {
		if checked, ok := v.Interface().(interface{ Validate() error }); ok && v.IsNil() {
			return errors.New("it is null")
		} else if ok {
			return checked.Validate()
		}
	}
	return nil
}

// Error returns a function's error with data. If that is not JSON of at most shape.MaxErrorData bytes, the message says so.
func Error(code int, msg string, data any) *shape.Error {
	text, err := exactjson.Marshal(data)
	if err != nil || len(text) > shape.MaxErrorData || !utf8.Valid(text) {
		return &shape.Error{Code: code, Message: msg + " (its data is left out, because it is not JSON of at most 16 KiB)"}
	}
	return &shape.Error{Code: code, Message: msg, Data: string(text)}
}
