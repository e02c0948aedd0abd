package runner

import (
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// Reference describes the command for the manual.
func Reference() terminal.Reference {
	return terminal.Describe(&cli.App{
		Name: "bat", Usage: usage, UsageText: examples, Description: description, Flags: new(command).flags(),
	})
}
