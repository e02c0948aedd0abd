package cli

import (
	"os/exec"

	"github.com/ciaocloud/ciao/internal/terminal"
)

func inForeground(streams terminal.Streams) bool { return terminal.Attended(streams) }

func detach(*exec.Cmd) {}
