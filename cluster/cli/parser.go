package cli

import (
	"maps"
	"strings"

	"github.com/ciaocloud/ciao/cluster/cli/internal/composecmd"
	"github.com/ciaocloud/ciao/cluster/cli/internal/othertools"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// operatorCommands have their own heading in the help.
const operatorCommands = "init join leave edge move evacuate uncordon restore promote demote store add remove revoke rotate trace ssntp simulate"

// hints tell the parser what the command tree cannot.
func (s *session) hints() terminal.Hints {
	flags := othertools.FlagHints()
	maps.Copy(flags, composecmd.FlagHints())
	return terminal.Hints{
		Values:   s.values(),
		Flags:    flags,
		Verbatim: s.verbatim,
		Resolve:  othertools.ResolveFlag,
		Sections: []terminal.Section{{Heading: "Commands for operators", Commands: strings.Fields(operatorCommands)}},
		Selectors: []string{
			"controller", "cert", "tenant", "project-directory",
			"instance", "service", "workload", "volume", "snapshot", "node", "user", "from", "part", "to",
			"label", "state", "status", "filter", "search", "severity", "result",
		},
		Confidential: []string{"secret", "login", "repository", "channel", "user", "api-key", "init", "join"},
	}
}

// verbatim is terminal.Hints.Verbatim: as with Docker, flags after the service of `compose run`
// belong to the container.
func (s *session) verbatim(command string, arguments []string) bool {
	return strings.HasSuffix(command, " compose run") && len(arguments) > 0 || s.host.AfterEdgeImage(command, arguments)
}
