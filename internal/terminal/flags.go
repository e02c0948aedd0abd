package terminal

import (
	"flag"
	"strings"

	"github.com/urfave/cli/v2"
)

// These flags every program has; `read` looks for them, not the library.
var (
	helpFlag    = &cli.BoolFlag{Name: "help", Aliases: []string{"h"}, Usage: "show this help"}
	versionFlag = &cli.BoolFlag{Name: "version", Aliases: []string{"v"}, Usage: "print the version"}
)

// Repeated makes a flag that may be given several times, and keeps every value as it is typed,
// with its commas.
func Repeated(flag *cli.StringFlag, values *[]string) cli.Flag { return repeated{flag, values} }

type repeated struct {
	*cli.StringFlag
	values *[]string
}

// Apply implements cli.Flag. A command line that was read has the first name alone.
func (r repeated) Apply(set *flag.FlagSet) error {
	set.Func(r.Name, r.Usage, func(value string) error {
		*r.values = append(*r.values, value)
		return nil
	})
	return nil
}

// IsSliceFlag implements cli.DocGenerationSliceFlag.
func (repeated) IsSliceFlag() bool { return true }

// takesSeveral says whether a flag keeps all values that it is given.
func takesSeveral(flag cli.Flag) bool {
	slice, ok := flag.(cli.DocGenerationSliceFlag)
	return ok && slice.IsSliceFlag()
}

// takesValue says whether a flag is more than a switch.
func takesValue(flag cli.Flag) bool {
	documented, ok := flag.(cli.DocGenerationFlag)
	return ok && documented.TakesValue()
}

// describe returns what a flag's value is called, empty where it has none, and what the flag does.
func describe(flag cli.Flag) (value, usage string) {
	documented, ok := flag.(cli.DocGenerationFlag)
	if !ok {
		return "", ""
	}
	usage = documented.GetUsage()
	if parts := strings.SplitN(usage, "`", 3); len(parts) == 3 {
		value, usage = parts[1], strings.Join(parts, "")
	}
	if !documented.TakesValue() {
		return "", usage
	}
	if value == "" {
		value = "VALUE"
	}
	return value, usage
}

// visible are the flags that the help shows.
func visible(flags []cli.Flag) (shown []cli.Flag) {
	for _, flag := range flags {
		if v, ok := flag.(cli.VisibleFlag); ok && v.IsVisible() {
			shown = append(shown, flag)
		}
	}
	return shown
}

// written is a name of a flag as one types it.
func written(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// IgnoredFlags accepts flags of other tools that request the default behavior. Each argument is a
// long name, optionally followed by a short one.
func IgnoredFlags(all ...string) (flags []cli.Flag) {
	for _, names := range all {
		words := strings.Fields(names)
		flags = append(flags, &cli.BoolFlag{Name: words[0], Aliases: words[1:], Hidden: true})
	}
	return flags
}
