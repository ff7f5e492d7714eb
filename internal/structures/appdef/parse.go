package appdef

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/structures/tables"
)

// Parse decodes and checks a definition. It leaves the syntax of schedules to a deploy, so that clients and guests need
// no database of time zones.
func Parse(text string) (*App, error) {
	a := new(App)
	err := decode([]byte(text), a)
	if err == nil {
		err = a.check()
	}
	if err != nil {
		return nil, fmt.Errorf("the definition of the app: %w", err)
	}
	return a, nil
}

// UnmarshalJSON names the table in its errors.
func (t *Table) UnmarshalJSON(text []byte) error {
	type plain Table
	return decodeNamed("table", text, (*plain)(t))
}

// UnmarshalJSON names the function in its errors.
func (f *Function) UnmarshalJSON(text []byte) error {
	type plain Function
	return decodeNamed("function", text, (*plain)(f))
}

func decodeNamed(kind string, text []byte, into any) error {
	var object struct{ Name string }
	_ = json.Unmarshal(text, &object) // decode reports the error
	return within(kind, object.Name, decode(text, into))
}

func decode(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(into)
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("%s: a JSON %s is not valid here", e.Field, e.Value)
	}
	if err == nil && !json.Valid(text) {
		return errors.New("it is followed by more text")
	}
	return err
}

// within prefixes an error with the kind and the name of what it is about. It returns nil for nil.
func within(kind, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %q: %w", kind, name, err)
}

// check returns the first fault of the definition, and completes its functions.
func (a *App) check() (err error) {
	validName := regexp.MustCompile(`^[A-Za-z0-9][\w.-]{0,63}$`)
	seen := make(map[[2]string]bool)

	// declare checks the name of a member, and keeps the first fault in err. fault is the result of the member's other
	// checks, over which a bad name takes precedence.
	declare := func(kind, name string, fault error) {
		if !validName.MatchString(name) {
			fault = errors.New(
				"name: it must have 1 to 64 letters, digits, '-', '_' or '.', and begin with a letter or digit")
		} else if seen[[2]string{kind, name}] {
			fault = errors.New("name: it is declared twice")
		}
		seen[[2]string{kind, name}] = true
		err = cmp.Or(err, within(kind, name, fault))
	}

	for i, t := range a.Tables {
		declare("table", t.Name, a.Tables[i].complete())
	}
	for _, m := range a.Migrations {
		declare("migration", m.Name, a.checkMigration(m))
	}
	for _, name := range a.Queues {
		declare("queue", name, nil)
	}
	for _, name := range a.Counters {
		declare("counter", name, nil)
	}
	for i := 0; err == nil && i < len(a.Functions); i++ { // complete relies on valid tables
		declare("function", a.Functions[i].Name, a.complete(&a.Functions[i]))
	}
	return err
}

func (a *App) checkMigration(m Migration) error {
	f := a.Function(m.Name)
	switch {
	case a.Table(m.Table) == nil:
		return fmt.Errorf("the app has no table %q", m.Table)
	case f == nil || f.Trigger != "" || f.Schedule != "":
		return errors.New("the app has no such procedure")
	}
	return nil
}

// complete checks a table, and gives the fields of its key and indexes their types.
func (t *Table) complete() error {
	spec, err := t.Spec().WithTypes()
	if err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), tables.ErrInvalid.Error()+": "))
	}
	t.Key = spec.Key
	t.Indexes = spec.Indexes
	if t.Fields != nil && len(t.Required) > 0 {
		return errors.New(`required: a table with fields requires those whose types have no "?"`)
	}

	for i, f := range t.Key {
		if slices.Contains(t.Key[:i], f) {
			return fmt.Errorf("key: the field %q is given twice", f.Name)
		}
		if i == 0 && t.Partition != "" && t.Partition != f.Name {
			return fmt.Errorf("partition: %q must be the first field of the key, which is %q", t.Partition, f.Name)
		}
	}

	// Package tables makes the other checks. It needs a handle, whose made-up name is then cut from the message.
	handle, _ := tables.Open("app:table") // the name is valid
	if err := cmp.Or(handle.Validate(spec), handle.ValidateNew(spec.Fields())); err != nil {
		prefix := handle.Errorf(tables.ErrInvalid, "").Error()
		return errors.New(strings.TrimPrefix(err.Error(), prefix))
	}
	return nil
}

// complete checks a function, and sets the fields that follow from others.
func (a *App) complete(f *Function) (err error) {
	automatic := f.Trigger != "" || f.Schedule != "" || a.Migrates(f.Name)
	f.Internal = f.Internal || automatic

	for _, name := range f.Shared {
		isTable := a.Table(name) != nil
		isCounter := slices.Contains(a.Counters, name)
		if isTable == isCounter {
			return fmt.Errorf("shared: %q must be the name of exactly one table or counter of the app", name)
		}
	}

	switch p := &f.Partition; {
	case f.Trigger != "" && a.Table(f.Trigger) == nil:
		return fmt.Errorf("trigger: the app has no table %q", f.Trigger)
	case f.Trigger != "" && f.Schedule != "":
		return errors.New("schedule: a trigger cannot have one")
	case f.Existing && f.Trigger == "":
		return errors.New("existing: only a trigger can begin with the existing records")
	case len(f.Shared) > 0 && !f.Confined():
		return errors.New("shared: the function is not confined to a partition, so it can access the whole app")
	case p.Name != "" && automatic:
		return errors.New("partition: a trigger, a schedule or a migration cannot have one")
	case p.Array || p.Missing != tables.Zero:
		return fmt.Errorf("partition: the field %q cannot be optional or an array", p.Name)
	case p.Name != "" && p.Type == "":
		p.Type, err = a.partitionType(p.Name)
	}
	return within("partition", f.Partition.Name, err)
}
