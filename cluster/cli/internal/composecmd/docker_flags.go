package composecmd

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// This file lists the flags of Docker Compose that the commands do not implement. It is the source
// of docs/reference/compose-flags.md.

// An IgnoredFlag is accepted and has no effect, because ciao behaves as it asks anyway.
type IgnoredFlag struct {
	Commands string // separated by spaces; empty for `ciao compose` itself
	// Flag has the long name and any short one. After =, it has the only value that is accepted, or
	// ANY. A flag without one is a switch.
	Flag string
	Why  string
}

// IgnoredFlags returns the flags that have no effect.
func IgnoredFlags() []IgnoredFlag {
	const deprecated = "Docker Compose ignores it too"
	return []IgnoredFlag{
		{"", "parallel=ANY", "it changes no result, and nodes limit their own concurrency"},
		{"up", "detach d", "services always keep running in the background"},
		{"up", "yes y", "up asks no questions"},
		{"up", "menu=false", "there is no menu"},
		{"up logs", "no-color", "the output has no colors"},
		{"start", "wait", "start always waits"},
		{"watch", "prune=true", "a rebuild always deletes the image that it has replaced"},
		{"ps", "orphans=true", "ps always lists services that have left the files"},
		{"ls", "all a", "ls always lists stopped projects"},
		{"pull", "ignore-buildable", "pull always skips services that are built"},
		{"pull", "policy=always", "pull always asks the registry"},
		{"pull", "no-parallel", deprecated},
		{"pull build", "parallel", deprecated},
		{"build", "force-rm", deprecated},
		{"build", "compress", deprecated},
		{"rm", "all a", deprecated},
		{"exec", "tty t", deprecated},
	}
}

// addIgnoredFlags adds the ignored flags to `ciao compose` and its subcommands.
func addIgnoredFlags(root *cli.Command) {
	for _, ignored := range IgnoredFlags() {
		for name := range strings.SplitSeq(ignored.Commands, " ") {
			command := cmp.Or(root.Command(name), root)
			command.Flags = append(command.Flags, ignored.flag())
		}
	}
}

func (f IgnoredFlag) flag() cli.Flag {
	name, only, _ := strings.Cut(f.Flag, "=")
	check := func(_ *cli.Context, value string) error {
		if value != only && only != "ANY" {
			return terminal.Usage("--%s=%s is not supported, because %s; omit the flag", name, terminal.Quote(value), f.Why)
		}
		return nil
	}
	switch only {
	case "":
		return terminal.IgnoredFlags(name)[0]
	case "true", "false":
		return &cli.BoolFlag{Name: name, Hidden: true, Action: func(run *cli.Context, value bool) error { return check(run, strconv.FormatBool(value)) }}
	}
	return &cli.StringFlag{Name: name, Hidden: true, Action: check}
}

// RefusedFlags are flags that the commands refuse with exit code 2.
type RefusedFlags struct {
	Commands string // as in [IgnoredFlag]
	Flags    string // with their hyphens, separated by spaces
	Use      string // the remedy, after the word "use"
}

// Refusals returns the flags that are refused.
func Refusals() []RefusedFlags {
	const without = "the command without it: "
	const override = ", in an override file that you add with -f"
	return []RefusedFlags{
		{"", "--compatibility", without + "instances are always named PROJECT-SERVICE-NUMBER, and limits under deploy always apply"},
		{"", "--all-resources", without + "only the volumes and secrets that a service uses are created"},
		{"", "-v --version", "`ciao compose version`"},
		{"down stop start restart kill rm", "--dry-run", "`ciao compose ps -a` to list the project's instances"},
		{"run build pull watch", "--dry-run", "`ciao compose up --dry-run` to check the project"},
		{"exec cp", "--dry-run", "`ciao compose ps` to see whether the service runs"},
		{"config images logs ls port ps version wait", "--dry-run", without + "it changes nothing"},
		{"up", "--no-start", "--dry-run to check the project, or --scale SERVICE=0"},
		{"up", "-t --timeout", "stop_grace_period in the Compose file, or `ciao compose stop -t 1` before up"},
		{"run", "-v --volume", "the service's key volumes" + override},
		{"run", "-l --label", "the service's key x-ciao.labels" + override},
		{"run", "--cap-add --cap-drop", "the service's keys cap_add and cap_drop" + override},
		{"run", "--name", "the name that -d prints"},
		{"run", "--use-aliases", without + "a one-off container never gets its service's traffic"},
		{"exec", "--privileged", "privileged: true in the Compose file"},
		{"build", "--push --builder -m --memory --print --check --provenance --sbom", "`docker compose build` for that"},
		{"cp", "--all", "one copy for each instance"},
		{"cp", "-a --archive", without + "copied files belong to the instance's user, and chown changes that"},
		{"wait", "--down-project", "`ciao compose down` after wait"},
		{"config", "--volumes --networks", "-o json, and filter the output"},
		{"config", "--profiles --models --variables --environment --hash --no-interpolate --no-normalize --no-path-resolution --no-consistency " +
			"--no-env-resolution --resolve-image-digests --lock-image-digests",
			"`docker compose config` for that: this command prints the translated manifest"},
	}
}

// FlagHints returns the remedies for the refused flags, as terminal.Hints.Flags.
func FlagHints() map[string]string {
	hints := map[string]string{}
	for _, r := range Refusals() {
		for command := range strings.SplitSeq(r.Commands, " ") {
			for flag := range strings.FieldsSeq(r.Flags) {
				hints[strings.TrimSpace("compose "+command)+" "+flag] = r.Use
			}
		}
	}
	return hints
}
