package cli

import (
	"cmp"
	"strings"

	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/cli/internal/composecmd"
	"github.com/ciaocloud/ciao/cluster/cli/internal/othertools"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Reference describes the commands for the manual.
func Reference(local host.Commands) terminal.Reference {
	return terminal.Describe((&session{host: local}).app(""))
}

// ComposeDifferences returns three tables for the manual: the commands of Docker Compose that ciao
// lacks, the flags that it refuses, and the flags that it ignores. Their cells are Markdown.
func ComposeDifferences() (commands, refused, ignored [][]string) {
	code := func(words string) string {
		return "`" + strings.Join(strings.Fields(cmp.Or(words, "compose")), "`, `") + "`"
	}
	for _, h := range othertools.Habits() {
		if words := strings.Fields(h.Typed); words[0] == "compose" && h.Why != "" {
			commands = append(commands, []string{code(words[1]), h.Why})
		}
	}
	for _, r := range composecmd.Refusals() {
		refused = append(refused, []string{code(r.Commands), code(r.Flags), r.Use})
	}
	for _, f := range composecmd.IgnoredFlags() {
		flags := "--" + strings.ReplaceAll(strings.TrimSuffix(f.Flag, "=ANY"), " ", " -")
		ignored = append(ignored, []string{code(f.Commands), code(flags), f.Why})
	}
	return commands, refused, ignored
}
