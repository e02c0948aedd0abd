package cli

import "github.com/ciaocloud/ciao/internal/terminal"

// Reference describes the commands for the manual.
func Reference() terminal.Reference { return terminal.Describe(new(command).app("")) }
