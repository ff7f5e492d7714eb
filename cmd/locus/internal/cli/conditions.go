package cli

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
)

// ListFlag is a flag that may be repeated, and whose position among the others matters.
type ListFlag func(text string) error

func (f ListFlag) Set(text string) error { return f(text) }
func (ListFlag) String() string          { return "" }
func (ListFlag) Type() string            { return "string" }

// RegisterParams adds --param and --params to a command. Without either, params remains nil.
func RegisterParams(c *cobra.Command, params *client.Params) {
	add := func(object string) error { return params.UnmarshalJSON([]byte(object)) }
	c.Flags().Var(ListFlag(add), "params", `parameters of any type, as JSON: '{"n":7,"ids":[1,2]}'`)
	c.Flags().Var(ListFlag(func(pair string) error {
		name, text, ok := strings.Cut(pair, "=")
		if !ok || (*params)[name] != nil {
			return errors.New("expected NAME=TEXT, once for each name")
		} else if *params == nil {
			*params = client.Params{}
		}
		(*params)[name] = text
		return nil
	}), "param", "NAME=TEXT: the string that $NAME stands for in expressions; may be repeated")
}

// ConditionFlag is a flag that adds a condition each time that it is given. An empty condition is always true.
func ConditionFlag(all *string) ListFlag {
	return func(text string) error {
		if strings.TrimSpace(*all) != "" && strings.TrimSpace(text) != "" {
			*all, text = "("+*all+") and ", "("+text+")"
		}
		*all += text
		return nil
	}
}
