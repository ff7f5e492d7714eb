package udf

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ReservedPrefix is the prefix of the names of the built-in functions, which every node has. No other function may
// have a name with it.
const ReservedPrefix = "locus."

// Reserved says whether only a built-in function may have this name.
func Reserved(name string) bool { return strings.HasPrefix(name, ReservedPrefix) }

// Registry holds the native functions of a node. It is immutable, and there is no global one. The nil Registry is
// empty.
type Registry struct{ functions map[string]*native }

// NewRegistry returns a registry of functions. It refuses a nil function, an invalid or reserved name, two functions
// of the same name, and a type that the function's codec can't encode. The error reports all such faults.
func NewRegistry(functions ...Function) (*Registry, error) {
	r := &Registry{functions: make(map[string]*native, len(functions))}
	var problems []error
	for i, f := range functions {
		if f == nil {
			problems = append(problems, fmt.Errorf("udf: function %d of the registry is nil", i))
			continue
		}
		n := f.native()
		if n.problem != nil {
			problems = append(problems, n.problem)
		}
		if Reserved(n.name) {
			problems = append(problems, fmt.Errorf("udf: function %q: names that begin with %s are reserved", n.name, ReservedPrefix))
		}
		if _, twice := r.functions[n.name]; twice {
			problems = append(problems, fmt.Errorf("udf: two functions are named %q", n.name))
		}
		r.functions[n.name] = n
	}
	if len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	return r, nil
}

// With returns a registry that also has the given built-in functions. Their names must be reserved and unique. With
// panics otherwise, because these names are constants of the program.
func (r *Registry) With(own ...Function) *Registry {
	all := &Registry{functions: make(map[string]*native)}
	if r != nil {
		maps.Copy(all.functions, r.functions)
	}
	for _, f := range own {
		n := f.native()
		if _, twice := all.functions[n.name]; twice || n.problem != nil || !Reserved(n.name) {
			panic(fmt.Sprintf("udf: %q can't be a built-in function: %v", n.name, n.problem))
		}
		all.functions[n.name] = n
	}
	return all
}

// Lookup finds a function by its name.
func (r *Registry) Lookup(name string) (Runnable, bool) {
	if r == nil {
		return nil, false
	}
	n, ok := r.functions[name]
	if !ok {
		return nil, false
	}
	return n, true
}

// Names returns the names of the functions in sorted order.
func (r *Registry) Names() []string {
	if r == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(r.functions))
}
