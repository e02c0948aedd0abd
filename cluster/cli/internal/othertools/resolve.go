package othertools

import (
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var (
	// projectName matches values that cannot be a port, not even a mistyped one such as 80:8O or
	// 80/tpc.
	projectName = lazyregexp.New(`^[\w.-]*\pL[^:]*$`)
	portMapping = lazyregexp.New(`^[\d.:\[\]-]+:\d[\d-]*(/\w+)?$`)
)

// ResolveFlag is terminal.Hints.Resolve. ciao accepts a flag anywhere on the line, but Docker
// Compose gives -f, -p and -v one meaning before the subcommand, and another after it.
func ResolveFlag(f terminal.Typed) (string, error) {
	switch subcommand, isCompose := strings.CutPrefix(f.Command, "compose "); {
	case !isCompose:
	case f.Name == "-v" && f.Early && oneOf("down|rm", subcommand):
		return "", terminal.Usage("-v before %s means --version in Docker Compose; to delete volumes, use `ciao %s -v`", subcommand, f.Command)
	case f.Name == "-f" && f.Early && subcommand == "version":
		return "--file", nil
	case f.Name != "-p":
	case subcommand == "run" && !f.Early && !projectName.MatchString(f.Value): // `run -p NAME` worked in release 0.6
		return "--publish", nil
	case portMapping.MatchString(f.Value): // it would start a second project on the same folders
		return "", terminal.Usage("-p names the project here, and %s is a port; add it to the service's ports, or use `ciao compose run -p %[1]s SERVICE`", f.Value)
	default:
		return "--project-name", nil
	}
	return f.Name, nil
}
