// Command manual generates the command references and the man pages from the programs' commands.
//
//	go run ./internal/manual commands DIR   # ciao.md and so on, as in docs/reference
//	go run ./internal/manual man DIR        # ciao.1 and so on
//
// The man pages are dated only if SOURCE_DATE_EPOCH is set.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/bat/runner"
	ccloudvm "github.com/ciaocloud/ciao/ccloudvm/cli"
	"github.com/ciaocloud/ciao/cluster/cli"
	"github.com/ciaocloud/ciao/cluster/daemon/hostcli"
	"github.com/ciaocloud/ciao/internal/manual/reference"
	"github.com/ciaocloud/ciao/singlevm"
)

func programs() []reference.Program {
	return []reference.Program{
		{Reference: cli.Reference(hostcli.Commands{}), Guide: "use/cli.md", Split: true},
		{Reference: ccloudvm.Reference(), Guide: "use/ccloudvm.md"},
		{Reference: singlevm.Reference(), Guide: "operate/install.md"},
		{Reference: runner.Reference(), Guide: "operate/release-gate.md", Installed: "ciao-bat"},
	}
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "manual:", err)
		os.Exit(1)
	}
}

func run(args []string) (err error) {
	var files map[string]string
	switch {
	case len(args) == 2 && args[0] == "commands":
		files = reference.Markdown(programs())
		files["compose-flags.md"] = reference.ComposeFlags(cli.ComposeDifferences())
	case len(args) == 2 && args[0] == "man":
		if files, err = reference.Man(programs(), os.Getenv("SOURCE_DATE_EPOCH")); err != nil {
			return err
		}
	default:
		return errors.New("usage: manual commands|man DIR")
	}
	if err := os.MkdirAll(args[1], 0o755); err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(args[1], name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}
