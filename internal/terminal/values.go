package terminal

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var (
	leadingZeros = lazyregexp.New(`^([+-]?)0+([0-9]+)$`)
	days         = lazyregexp.New(`^([0-9]{1,5})d(.*)$`)
)

// forLibrary rewrites a flag's value where package flag would not read what people mean: it takes
// 010 for eight, and knows no days. A number whose default of -1 stands for all takes that word.
func forLibrary(flag cli.Flag, value string) string {
	if number, ok := flag.(*cli.IntFlag); ok && number.Value == -1 && value == "all" {
		return "-1"
	}
	switch flag.(type) {
	case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag, *cli.Uint64Flag:
		return leadingZeros.ReplaceAllString(value, "$1$2")
	case *cli.DurationFlag:
		if found := days.FindStringSubmatch(value); found != nil {
			count, _ := strconv.Atoi(found[1])
			hours := strconv.Itoa(24*count) + "h" + found[2]
			if _, err := time.ParseDuration(hours); err == nil {
				return hours
			}
		}
	}
	return value
}

// typeset finds a flag whose hyphens a web page or a word processor has turned into a dash, and
// returns it as it is typed.
func (l *line) typeset(word string) (flag string) {
	name, _, _ := strings.Cut(strings.TrimLeft(word, "-\u2010\u2011\u2013\u2014\u2212"), "=")
	if strings.HasPrefix(word, name) || l.find(written(name)) == nil {
		return ""
	}
	return written(name)
}

// NotEmpty is the Action of a flag whose default would be a dangerous substitute for an empty
// value, which usually comes from an unset variable.
func NotEmpty(flag string) func(*cli.Context, string) error {
	return func(_ *cli.Context, value string) error {
		if strings.TrimSpace(value) == "" {
			return Usage("--%s is empty; give it a value, or omit it", flag)
		}
		return nil
	}
}

// refuseEmpty refuses an empty selector or optional argument. It usually comes from an unset
// variable, and the command would treat it as omitted.
func (l *line) refuseEmpty() error {
	for _, g := range l.flags {
		if name := l.meant(g).Names()[0]; g.hasValue && slices.Contains(l.program.hints.Selectors, name) {
			if err := NotEmpty(name)(nil, g.value); err != nil {
				return err
			}
		}
	}
	own, runs := l.own()
	words := l.words
	if !runs {
		words = slices.Concat(words, l.behind)
	}
	if at := slices.Index(words, ""); at >= 0 && len(own) > 0 {
		// An ARGUMENT is passed to another program.
		if a := own[min(at, len(own)-1)]; a.optional && a.name != "ARGUMENT" {
			return Usage("argument %d is empty; use: %s", at+1, l.usage())
		}
	}
	return nil
}
