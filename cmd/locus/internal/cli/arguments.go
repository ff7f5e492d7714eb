package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/locuskv/locus/internal/text/duration"
)

// PrepareArgs returns a command line as cobra has to see it. Negative numbers may be arguments: "put temperature -5". No flag of
// locus is a digit, so an argument that begins with a dash and a digit or a point is never meant as a flag. If there is such an
// argument, all arguments are moved behind a "--", which ends the flags.
func PrepareArgs(root *cobra.Command, args []string) ([]string, error) {
	c, rest, err := root.Find(args)
	if err != nil || c.HasSubCommands() {
		return args, nil
	}
	c.InheritedFlags() // merges the root's flags into c.Flags()
	path := strings.Fields(c.CommandPath())[1:]
	var flags, arguments, behind []string
	for i := 0; i < len(rest); i++ {
		switch arg := rest[i]; {
		case arg == "--":
			behind, i = rest[i+1:], len(rest)
		case isNumber(arg), len(arg) < 2 || arg[0] != '-':
			arguments = append(arguments, arg)
		case !takesNext(c.Flags(), arg):
			flags = append(flags, arg)
		case i+1 == len(rest): // cobra says that its value is missing, as long as nothing follows it
			return slices.Concat(path, flags, []string{arg}), nil
		default:
			flags = append(flags, arg, rest[i+1])
			i++
		}
	}
	if _, ok := c.Annotations[DeletesKeys]; ok && len(arguments)+len(behind) > 1 {
		cure := func(string) string { return "write all flags first, then --, then the keys" }
		if err := checkPasted(arguments, cure); err != nil {
			return nil, err
		}
	}
	if !slices.ContainsFunc(arguments, isNumber) {
		return args, nil
	}
	return slices.Concat(path, flags, []string{"--"}, arguments, behind), nil
}

// isNumber says whether an argument begins like a negative number.
func isNumber(arg string) bool {
	digits, ok := strings.CutPrefix(arg, "-")
	digits = strings.TrimPrefix(digits, ".")
	return ok && digits != "" && digits[0] >= '0' && digits[0] <= '9'
}

// takesNext says whether the argument that follows a flag is the flag's value.
func takesNext(flags *pflag.FlagSet, arg string) bool {
	name, long := strings.CutPrefix(arg, "--")
	if long {
		f := flags.Lookup(name)
		return f != nil && f.NoOptDefVal == ""
	}
	for i := 1; i < len(arg); i++ {
		f := flags.ShorthandLookup(arg[i : i+1])
		if f == nil {
			return false
		}
		if f.NoOptDefVal == "" {
			return i == len(arg)-1 // otherwise the value is the rest of this argument: -kflights
		}
	}
	return false
}

// durationFlag is a duration flag that also accepts a bare number of seconds, and days.
type durationFlag struct{ pflag.Value }

func (f durationFlag) Set(text string) error {
	d, err := duration.Parse(text)
	if err != nil {
		return err
	}
	return f.Value.Set(d.String())
}

// takeSeconds makes every duration flag of a command, and of the commands below it, a durationFlag.
func takeSeconds(c *cobra.Command) {
	TakeSecondsIn(c.Flags())
	TakeSecondsIn(c.PersistentFlags())
	for _, sub := range c.Commands() {
		takeSeconds(sub)
	}
}

// TakeSecondsIn is takeSeconds for one set of flags.
func TakeSecondsIn(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		if _, done := f.Value.(durationFlag); !done && f.Value.Type() == "duration" {
			f.Value = durationFlag{f.Value}
			if f.DefValue == "0s" {
				f.DefValue = "0" // the help names no default that is zero, and knows "0s" only for pflag's own type
			}
		}
	})
}
