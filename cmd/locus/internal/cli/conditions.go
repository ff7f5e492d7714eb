package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/internal/text/params"
)

// RegisterParams adds --param and --params to a command, and sets its PreRunE to bind them in the expressions
// that its other flags have given.
func RegisterParams(c *cobra.Command, expressions func() []*string) {
	texts := c.Flags().StringArray("param", nil, "NAME=TEXT: the string that $NAME stands for in expressions; may be repeated")
	object := c.Flags().String("params", "{}", `parameters of any type, as JSON: '{"n":7,"ids":[1,2]}'`)
	c.PreRunE = func(*cobra.Command, []string) error {
		values, err := params.Parse([]byte(*object))
		if err != nil || len(*texts) == 0 && !c.Flags().Changed("params") {
			return Usage(err)
		}
		for _, pair := range *texts {
			name, text, ok := strings.Cut(pair, "=")
			if !ok || values[name] != nil {
				return Usage(fmt.Errorf("the parameter %q must be given once, as NAME=TEXT", name))
			}
			values[name] = text
		}
		return Usage(params.Bind(values, expressions()...))
	}
}

// BothConditions returns the condition that two others are true, for a flag such as --where that is given again. An empty
// condition is always true.
func BothConditions(a, b string) string {
	if strings.TrimSpace(a) == "" || strings.TrimSpace(b) == "" {
		return a + b
	}
	return "(" + a + ") and (" + b + ")"
}
