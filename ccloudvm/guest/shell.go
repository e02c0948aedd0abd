package guest

import (
	"bytes"
	"cmp"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/templates"
)

// SSH passes a command to the user's login shell as one line. The lines made here mean the same to
// POSIX shells, zsh and fish.

// line returns the shell line that runs the command; "" means the login shell itself.
func (cmd Command) line() (string, error) {
	const loginShell = `exec "$SHELL" -l`
	var first, body string
	switch {
	case len(cmd.Argv) > 0:
		argv, err := cmd.argv()
		if err != nil {
			return "", err
		}
		first, body = printMarker, "exec "+Quote(argv...)
	case len(cmd.Env) > 0:
		body = "export " + Quote(assignments(cmd.Env)...) + "; " + cmp.Or(cmd.Script, loginShell)
	case cmd.Script == "" && cmd.Dir != "":
		body = loginShell
	default:
		body = cmd.Script
	}
	if cmd.Dir == "" {
		return first + body, nil
	}
	return first + "cd -- " + Quote(cmd.Dir) + " || exit 1; " + body, nil
}

// argv prefixes Argv with the programs that set up its environment.
func (cmd Command) argv() ([]string, error) {
	argv := cmd.Argv
	if len(cmd.Env) > 0 {
		argv = slices.Concat([]string{"env"}, assignments(cmd.Env), argv)
	}
	if !cmd.Login {
		return argv, nil
	}
	script, err := templates.Read("guest/login.sh")
	return slices.Concat([]string{"/bin/sh", "-c", script, "sh"}, argv), err
}

// assignments returns the variables as sorted NAME=VALUE words.
func assignments(env map[string]string) (words []string) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		words = append(words, name+"="+env[name])
	}
	return words
}

// Quote joins words into a line that a POSIX shell, zsh or fish splits into the same words.
func Quote(words ...string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = quote(w)
	}
	return strings.Join(quoted, " ")
}

// unquoted moves backslashes out of the quotes as well: fish treats them as escapes even there.
var unquoted = strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`)

func quote(w string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:,+@%"
	if w != "" && w[0] != '%' && strings.Trim(w, safe) == "" { // fish expands %self
		return w
	}
	return "'" + unquoted.Replace(w) + "'"
}

// A shell reads ~/.bashrc, ~/.zshenv or config.fish even for a single command. The marker separates
// what those files print from the program's output.
const (
	marker      = '\036'
	printMarker = `printf "\036"; `
)

// afterMarker writes everything up to the marker to noise, and the rest to out.
type afterMarker struct {
	out, noise io.Writer
	seen       bool
}

func (w *afterMarker) Write(b []byte) (int, error) {
	if w.seen {
		return w.out.Write(b)
	}
	before, after, found := bytes.Cut(b, []byte{marker})
	w.seen = found
	if len(before) > 0 {
		w.noise.Write(before)
	}
	if len(after) == 0 {
		return len(b), nil
	}
	n, err := w.out.Write(after)
	return len(before) + 1 + n, err
}
