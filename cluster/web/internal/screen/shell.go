package screen

import (
	"path"
	"slices"
)

// prologue describes the emulator to programs. Without a UTF-8 locale, readline takes the bytes of
// a letter such as ü for Meta keys. Only the instance knows whether its image sets LANG.
const prologue = `export TERM=xterm-256color LANG="${LANG:-C.UTF-8}"; `

var posixShells = []string{"ash", "bash", "dash", "ksh", "sh", "zsh"}

// Shell returns the command line for a terminal: bash or sh if command is empty. A shell gets TERM,
// and LANG unless it has one. Other commands are unchanged, because the image may have no shell.
func Shell(command []string) []string {
	switch {
	case len(command) == 0:
		return []string{"sh", "-c", prologue + "command -v bash >/dev/null && exec bash; exec sh"}
	case slices.Contains(posixShells, path.Base(command[0])):
		return append([]string{command[0], "-c", prologue + `exec "$0" "$@"`}, command...)
	}
	return command
}
