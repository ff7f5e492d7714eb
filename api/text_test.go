package api

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

func TestText(t *testing.T) {
	for _, tc := range [][2]string{
		{"", ""},
		{"caf\u00e9", "caf\u00e9"},
		{"caf\xe9 is closed", `caf\xe9 is closed`},
		{"\xff\xfe", `\xff\xfe`},
		{"cut \xe4\xb8", `cut \xe4\xb8`},
		{"\ufffd is a character", "\ufffd is a character"},
		{"nul\x00", "nul\x00"},
	} {
		require.Equal(t, tc[1], Text(tc[0]))
		require.Equal(t, tc[1], Text(Text(tc[0])), "twice is once")
	}
}

// TestErrorsWithAnyText: whatever text an error has in whichever field, its message and its status can be marshalled,
// and it has the type and the readable part of the text on the other side. Text that is not UTF-8 is an error of
// protobuf.
func TestErrorsWithAnyText(t *testing.T) {
	for _, tc := range wire {
		e := reflect.ValueOf(tc.err)
		if e.Kind() != reflect.Pointer || e.Elem().Kind() != reflect.Struct || tc.err == ErrNotFound {
			continue
		}
		bad := reflect.New(e.Elem().Type())
		texts := 0
		for i := range bad.Elem().NumField() {
			if f := bad.Elem().Field(i); f.Kind() == reflect.String && f.CanSet() {
				f.SetString("caf\xe9")
				texts++
			} else if f.CanSet() {
				f.Set(e.Elem().Field(i))
			}
		}
		if texts == 0 {
			continue
		}
		for _, err := range []error{bad.Interface().(error), fmt.Errorf("outer \xff: %w", bad.Interface().(error)), &AmbiguousError{Cause: bad.Interface().(error)}} {
			back := FromProto(cross(t, ToProto(err)))
			require.Contains(t, plain(back), `caf\xe9`, "%T", tc.err)
			back = FromStatus(ToStatus(err))
			require.Contains(t, plain(back), `caf\xe9`, "%T", tc.err)
			require.Equal(t, CodeOf(err), CodeOf(back), "%T", tc.err)
		}
	}
	back := FromProto(cross(t, ToProto(errors.New("\xe9"))))
	require.Equal(t, &InternalError{Reason: `\xe9`}, back)
	deep := error(&InternalError{Reason: "\xe9"})
	for range maxCauses + 2 {
		deep = &AmbiguousError{Cause: deep}
	}
	cross(t, ToProto(deep))
}

// plain is an error's text without the quoting of names.
func plain(err error) string {
	var driver *NotDriverError
	if errors.As(err, &driver) {
		return driver.Address // the text does not have it
	}
	return strings.ReplaceAll(err.Error(), `\\`, `\`)
}

// TestLongText: a text of megabytes is cut, between two characters.
func TestLongText(t *testing.T) {
	for _, s := range []string{strings.Repeat("x", 20<<20), strings.Repeat("\u4e16", 1<<20), strings.Repeat("\x80", 1<<20)} {
		m := ToProto(&FunctionError{Function: "f", Code: 7, Message: s})
		require.True(t, utf8.ValidString(m.Message))
		require.Less(t, proto.Size(m), 5*maxText)
		require.Contains(t, m.Message, "bytes more")
		require.NotContains(t, m.Message, `\xe4`)
	}
}

// TestEveryTextOfAnError: a string field that is added to the message needs its place in toProto.
func TestEveryTextOfAnError(t *testing.T) {
	var names []protoreflect.Name
	fields := ToProto(ErrNotFound).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if fields.Get(i).Kind() == protoreflect.StringKind {
			names = append(names, fields.Get(i).Name())
		}
	}
	require.Equal(t, []protoreflect.Name{"message", "what", "node", "keyspace", "user", "data"}, names)
}

func TestClusterMismatchNamesTheNodesClusterFirst(t *testing.T) {
	err := &ClusterMismatchError{Want: "one", Got: "other"}
	require.EqualError(t, err, "locus: node belongs to cluster one, not other")
}
