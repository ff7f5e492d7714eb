package udf

import (
	"fmt"
	"reflect"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/udf/internal/coder"
)

// argumentOf returns the coder for a function's argument, and refuses the function if there is none.
func argumentOf[In any](n *native) coder.Coder[In] {
	k, err := coderOf[In](n.codec)
	if err == nil && n.codec == CodecJSON {
		err = coder.CheckArgument[In]()
	}
	n.refuse("argument", err)
	return k
}

// resultOf returns the coder for what a function returns, and refuses the function if there is none.
func resultOf[Out any](n *native, what string) coder.Coder[Out] {
	k, err := coderOf[Out](n.codec)
	if err == nil && n.codec == CodecJSON {
		err = coder.CheckResult[Out]()
	}
	n.refuse(what, err)
	return k
}

// coderOf returns the codec's coder for T, or an error that says why the codec can't encode T.
func coderOf[T any](c Codec) (coder.Coder[T], error) {
	switch c {
	case CodecJSON:
		return coder.JSON[T](), nil
	case CodecProto:
		return protoCoder[T]()
	case CodecRaw:
		if k, ok := coder.Raw[T](); ok {
			return k, nil
		}
		return coder.Coder[T]{}, fmt.Errorf("codec raw supports []byte, string or a type with MarshalBinary and UnmarshalBinary, not %s", coder.TypeName[T]())
	}
	return coder.Coder[T]{}, fmt.Errorf("codec %d is unknown", c)
}

func protoCoder[T any]() (coder.Coder[T], error) {
	var zero T
	m, ok := any(zero).(proto.Message)
	if !ok || reflect.TypeFor[T]().Kind() != reflect.Pointer {
		return coder.Coder[T]{}, fmt.Errorf("codec proto supports pointers to generated messages, not %s", coder.TypeName[T]())
	}
	return coder.Coder[T]{
		Encode: func(v T) ([]byte, error) { return proto.Marshal(any(v).(proto.Message)) },
		Decode: func(data []byte) (T, error) {
			v := m.ProtoReflect().New().Interface()
			return v.(T), proto.Unmarshal(data, v)
		},
	}, nil
}
