package cli

import (
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Reference describes the commands for the manual.
func Reference(local host.Commands) terminal.Reference {
	return terminal.Describe((&session{host: local}).app(""))
}
