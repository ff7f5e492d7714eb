package host

import (
	"fmt"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/udf"
)

// MaxModuleBytes bounds the size of a module at registration. It has to fit into one message.
const MaxModuleBytes = 15 << 20

// CheckModule refuses a module that can't be registered under name. It runs before the module is compiled.
func CheckModule(name string, module []byte) error {
	switch {
	case name == "" || strings.ContainsAny(name, "/\x00"):
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("%q is not a valid function name", name)}
	case udf.Reserved(name):
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q: names that begin with %s are reserved", name, udf.ReservedPrefix)}
	case len(module) == 0:
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("the module of function %q was refused: it is empty", name)}
	case len(module) > MaxModuleBytes:
		return &api.LimitError{What: "module size", Limit: MaxModuleBytes, Got: int64(len(module))}
	}
	return nil
}
