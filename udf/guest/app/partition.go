package app

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf/guest"
)

// partitionField is the JSON name of the field that names the partition of a confined function, or empty if there is
// nothing to check. The node has checked the caller's grant for the value in the JSON, but a method such as Validate or
// UnmarshalText may have changed the value.
type partitionField string

func partitionOf(t reflect.Type, o Options) partitionField {
	if o.Unconfined || !hasMethods(t, map[reflect.Type]bool{reflect.TypeFor[time.Time](): true}) {
		return ""
	}
	name, _, _ := strings.Cut(o.Partition, ":")
	return partitionField(name)
}

// hasMethods reports whether a type or any of its parts has methods. It skips the types in seen.
func hasMethods(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true

	found := reflect.PointerTo(t).NumMethod() > 0
	switch t.Kind() {
	case reflect.Struct:
		for f := range t.Fields() {
			found = found || hasMethods(f.Type, seen)
		}
	case reflect.Map:
		found = found || hasMethods(t.Key(), seen) || hasMethods(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		found = found || hasMethods(t.Elem(), seen)
	}
	return found
}

// check returns an error unless the encoded argument names the call's partition.
func (p partitionField) check(ctx context.Context, argument any) error {
	if p == "" {
		return nil
	}
	home, _ := tuple.Unpack(guest.CallInfo(ctx).Key)
	if len(home) == 0 { // only users with a grant on the whole app can call a view without a home
		return nil
	}

	encoded, err := json.Marshal(argument)
	if err != nil {
		return fmt.Errorf("%s: the partition cannot be checked: %w", p, err)
	}
	path := strings.Split(string(p), ".")
	if !namesPartition(encoded, path, home[0]) && !ignores(reflect.TypeOf(argument), path) {
		return errors.New(string(p) + ": its decoding or validation has changed the partition, or its encoding hides it")
	}
	return nil
}

// ignores reports whether the decoding of a type skips the member at a path, so that the function never sees it.
func ignores(t reflect.Type, path []string) bool {
	probe := []byte("null")
	for _, name := range slices.Backward(path) {
		probe, _ = json.Marshal(map[string]json.RawMessage{name: probe}) // the JSON is valid
	}
	strict := json.NewDecoder(bytes.NewReader(probe))
	strict.DisallowUnknownFields()
	return json.Unmarshal(probe, reflect.New(t).Interface()) == nil && strict.Decode(reflect.New(t).Interface()) != nil
}

// namesPartition reports whether JSON has the partition at a path. Names match in any case, as they do in decoding.
// A missing value counts as zero, because omitempty leaves that out.
func namesPartition(encoded json.RawMessage, path []string, partition any) bool {
	if len(path) == 0 {
		return sameElement(encoded, partition)
	}

	var members map[string]json.RawMessage
	_ = json.Unmarshal(encoded, &members) // other values have no members
	found := false
	for name, value := range members {
		if strings.EqualFold(name, path[0]) {
			found = true
			if !namesPartition(value, path[1:], partition) {
				return false
			}
		}
	}
	return found || sameElement([]byte("null"), partition)
}

func sameElement(encoded json.RawMessage, element any) bool {
	if id, ok := element.(tuple.UUID); ok {
		return strings.EqualFold(string(encoded), `"`+id.String()+`"`)
	}
	value := reflect.New(reflect.TypeOf(element))
	if json.Unmarshal(encoded, value.Interface()) != nil {
		return false
	}
	packed, err := tuple.Pack(value.Elem().Interface())
	return err == nil && bytes.Equal(packed, tuple.MustPack(element))
}
