package app

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf/guest"
)

// partitionField is the field of an argument that names the partition of a confined function. The node has checked the
// caller's grant for the value in the JSON, but a method such as Validate or UnmarshalText may have changed the value.
type partitionField struct {
	name  string
	index []int // as in reflect.StructField; nil if there is nothing to check
}

// partitionOf finds the field into which encoding/json decodes the partition.
func partitionOf(t reflect.Type, o Options) (p partitionField) {
	if o.Unconfined {
		return p
	}
	p.name, _, _ = strings.Cut(o.Partition, ":")
	for name := range strings.SplitSeq(p.name, ".") {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t.Kind() != reflect.Struct {
			return partitionField{}
		}

		fields := reflect.VisibleFields(t)
		i := slices.IndexFunc(fields, func(f reflect.StructField) bool {
			tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			return f.IsExported() && strings.EqualFold(cmp.Or(tag, f.Name), name)
		})
		if i < 0 {
			return partitionField{}
		}
		p.index = append(p.index, fields[i].Index...)
		t = fields[i].Type
	}
	return p
}

// check returns an error if the argument's field is a string or an integer that differs from the call's partition.
func (p partitionField) check(ctx context.Context, argument any) error {
	if p.index == nil {
		return nil
	}
	home, _ := tuple.Unpack(guest.CallInfo(ctx).Key)
	if len(home) == 0 { // only users with a grant on the whole app can call a view without a home
		return nil
	}

	// A nil pointer on the path leaves field invalid. It then names no partition, and passes the check.
	field, _ := reflect.Indirect(reflect.ValueOf(argument)).FieldByIndexErr(p.index)
	field = reflect.Indirect(field)
	changed := false
	switch partition := home[0].(type) {
	case string:
		changed = field.Kind() == reflect.String && field.String() != partition
	case tuple.UUID:
		changed = field.Kind() == reflect.String && !strings.EqualFold(field.String(), partition.String())
	case int64:
		changed = field.CanInt() && field.Int() != partition ||
			field.CanUint() && field.Uint() != uint64(partition)
	}
	if changed {
		return errors.New(p.name + ": its decoding or validation has changed the partition")
	}
	return nil
}
