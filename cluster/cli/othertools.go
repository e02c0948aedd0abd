package cli

import (
	"strings"

	"github.com/ciaocloud/ciao/cluster/cli/internal/othertools"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const interactive = "`ciao exec -it` in an instance: `ciao run` has no input"

const migratesLive = "the command without it: a VM migrates live by default"

// hints complete flags, and help people who know Docker, Kubernetes, Nomad or Incus.
func (s *session) hints() terminal.Hints {
	hints := terminal.Hints{Values: s.values(), Command: otherTools().Meant, Verbatim: s.verbatim, Flags: map[string]string{
		"--format": "-f TEMPLATE or -o json", "--quiet": "-f '{{.id}}'", "-q": "-f '{{.id}}'", "--namespace": "--tenant", "-n": "--tenant for a namespace",
		"--all-namespaces": "--admin", "-A": "--admin", "--replicas": "--instances", "--count": "--instances", "--selector": "--label", "-l": "--label",
		"--filter": "--label or --state", "--filename": "--file", "--json": "-o json", "--yaml": "-o yaml",
		"--host": "--controller HOST:PORT", "shell -p": "--controller HOST:PORT", "shell --port": "--controller HOST:PORT",
		"run -e": "--env", "run -m": "--memory-mib", "run --rm": "the command without it: it always deletes its instance",
		"run -i": interactive, "run -t": interactive, "run -d": "`ciao create instance`", "job --instances": "--count", "job --cron": "--schedule",
		"service --replicas": "--count", "service --instances": "--count", "image --id": "the image's name, also in workload files: ciao chooses the id", "instance --workload": "the workload as the argument",
		"move --target": "--to", "move --node": "--to", "move --live": migratesLive, "move --online": migratesLive, "move --with-local-disks": "the command without it: disks always move",
		"move --stateless": "--restart", "move --bwlimit": "--bandwidth",
		"volume --description": "a telling --name: volumes have no description",
	}}
	addComposeHints(hints.Flags)
	hints.Selectors = []string{
		"controller", "cert", "tenant", "project-directory",
		"instance", "service", "workload", "volume", "snapshot", "node", "user", "from", "part", "to",
		"label", "state", "status", "filter", "search", "severity", "result",
	}
	hints.Confidential = []string{"secret", "login", "repository", "channel", "user", "api-key", "init", "join"}
	return hints
}

func otherTools() othertools.Dictionary {
	return othertools.Dictionary{IsNoun: func(singular string) bool { return nounOf(singular) != nil }}
}

// verbatim is terminal.Hints.Verbatim: as with Docker, flags after the service of `compose run`
// belong to the container.
func (s *session) verbatim(command string, arguments []string) bool {
	return strings.HasSuffix(command, " compose run") && len(arguments) > 0 || s.host.AfterEdgeImage(command, arguments)
}
