package released

import (
	"flag"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

var record = flag.Bool("record", false, "add the present commands, flags, routes and fields to testdata")

// recordAPI adds operations, parameters and fields to the list.
func recordAPI(t *testing.T, has map[string]bool) {
	all := maps.Clone(has)
	for line := range lines(t, "api") {
		all[line] = true
	}
	write(t, "api", slices.Sorted(maps.Keys(all)))
}

// recordCommands walks the command trees by completion and adds what it finds to the list.
func recordCommands(t *testing.T) {
	all := map[string][]string{}
	for command, flags := range commands(t) {
		all[strings.Join(command, " ")] = flags
	}
	var walk func(command []string)
	walk = func(command []string) {
		name := strings.Join(command, " ")
		for _, word := range complete(t, command, "-") {
			if strings.HasPrefix(word, "-") {
				all[name] = append(all[name], word)
			}
		}
		for _, word := range complete(t, command, "") {
			// Arguments are completed too, but only a command has help that names it.
			sub := append(slices.Clone(command), word)
			if _, help, _ := run(t, append(sub, "--help")...); word != "help" && strings.Contains(help, "Usage: "+name+" "+word) {
				walk(sub)
			}
		}
	}
	for program := range programs {
		walk([]string{program})
	}
	var text []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		text = append(text, name+": "+strings.Join(slices.Compact(slices.Sorted(slices.Values(all[name]))), " "))
	}
	write(t, "commands", text)
}

func write(t *testing.T, file string, lines []string) {
	t.Helper()
	require.NoError(t, os.WriteFile("testdata/"+file, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
}
