package composecmd

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/hint"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// logPulse is the interval of pull progress lines when the output is not a terminal.
const logPulse = 10 * time.Second

// composePrinter prints the events of package project.
type composePrinter struct {
	log    io.Writer
	line   *display.Progress
	pulsed time.Time
	others deploy.Observer
}

func printProjectEvents(log io.Writer) deploy.Observer {
	return (&composePrinter{log: log, line: display.NewProgress(log), pulsed: time.Now(), others: display.Events(log)}).print
}

// bareCommand matches the start of an advised command that has no flags of its own for the project.
var bareCommand = lazyregexp.New("((?:`|&& |\\| )ciao compose) ([a-z])")

// withOwnFlags gives the commands in notes and warnings the flags that have selected this project.
func (m *composer) withOwnFlags(next deploy.Observer) deploy.Observer {
	var flags string
	add := func(flag string, values ...string) {
		for _, value := range values {
			if value != "" {
				flags += " " + flag + " " + terminal.Quote(value)
			}
		}
	}
	add("-p", m.flags.Name)
	add("-f", m.flags.Files...)
	add("--env-file", m.flags.EnvFiles...)
	add("--project-directory", m.flags.Directory)
	replacement := "${1}" + strings.ReplaceAll(flags, "$", "$$") + " ${2}"
	return func(event deploy.Event) {
		switch e := event.(type) {
		case deploy.Note:
			e.Text = bareCommand.ReplaceAllString(e.Text, replacement)
			event = e
		case deploy.Warning:
			e.Text = bareCommand.ReplaceAllString(e.Text, replacement)
			event = e
		}
		next(event)
	}
}

// withoutProgress drops the events about progress, and keeps notes and warnings.
func withoutProgress(next deploy.Observer) deploy.Observer {
	return func(event deploy.Event) {
		switch event.(type) {
		case project.StatusChanged, project.Starting, project.Stopping:
		default:
			next(event)
		}
	}
}

func (p *composePrinter) print(event deploy.Event) {
	switch e := event.(type) {
	case project.StatusChanged:
		p.say("%s: %s", e.Service, e.Status)
	case project.FolderCopied:
		suggestShare(p.others, e.Directory)
	case project.LogLine:
		p.say("%s | %.*s", e.Service, nouns.MaxLastLine, e.Text)
	case project.Deleted:
		p.say("deleted %s: %s", e.Kind, strings.Join(e.Names, ", "))
	case project.DeletionRefused:
		p.say("kept %s", e.Text)
	case project.Kept:
		p.kept(e)
	case project.Starting:
		p.pulse(e)
	case project.Stopping:
		if p.line.Due() {
			p.line.Draw("%.79s", terminal.Printable(e.Service+": stopping; "+e.Reason))
		}
	case project.Settled:
		p.line.End()
	default:
		p.others(event)
	}
}

func (p *composePrinter) say(format string, args ...any) {
	p.line.End()
	fmt.Fprintln(p.log, terminal.Printable(fmt.Sprintf(format, args...)))
}

func (p *composePrinter) kept(e project.Kept) {
	names := strings.Join(e.Names, ", ")
	switch {
	case e.Kind == project.KindServices:
		remedy := "up starts it again, and `down -v` deletes it"
		if e.Reason == project.KeptUndeclared {
			remedy = "it is no longer in the files, so only `down -v --remove-orphans` deletes it"
		}
		for _, name := range e.Names {
			p.say("%s: stopped and kept, because it has data in a VOLUME of its image; %s", name, remedy)
		}
	case e.Reason == project.KeptInactive:
		p.say("note: kept %s that no active service uses: %s; to delete them, repeat the command with --profile '*' before down", e.Kind, names)
	case e.Reason == project.KeptInUse:
		p.say("kept %s that other services use: %s", e.Kind, names)
	case e.Reason == project.KeptUndeclared:
		p.say("kept %s that are no longer in the files: %s; `ciao delete %s NAME` deletes one", e.Kind, names, strings.TrimSuffix(string(e.Kind), "s"))
	case e.Reason == project.KeptFolder:
		p.say("kept volumes of mounted folders: %s; `down -v --folder-volumes` deletes them", names)
	default:
		p.say("kept %s: %s; `down -v` deletes them", e.Kind, names)
	}
}

// pulse shows pull progress: on a terminal's last line, or periodically in other output.
func (p *composePrinter) pulse(e project.Starting) {
	text := fmt.Sprintf("%d of %d up", e.Up, e.Total)
	if len(e.Pulls) > 0 {
		pulls := lists.Map(e.Pulls, func(pull project.Pull) string { return fmt.Sprintf("%s %d%%", pull.Service, pull.Percent) })
		text += "; pulling " + strings.Join(pulls, ", ")
	}
	switch {
	case p.line.Due():
		p.line.Draw("%.79s", terminal.Printable(text))
	case !p.line.Visible() && len(e.Pulls) > 0 && time.Since(p.pulsed) >= logPulse:
		p.pulsed = time.Now()
		p.say("%s", text)
	}
}

// suggestShare names the command that mounts folders for real, if the cluster is on this machine.
func suggestShare(observer deploy.Observer, directory string) {
	if host.IsLocalSinglevm(os.Getenv(client.EnvController), os.DirFS("/")) && (cluster.HostResource{Directory: directory}).Validate() == nil {
		observer.Send(deploy.Note{Text: fmt.Sprintf("the cluster is on this machine, so services can mount your folders themselves, as with Docker: "+
			"run `%s share %s`, and the next `ciao compose up` says how to switch",
			hint.Sudo(hint.Program("singlevm")), terminal.Quote(directory))})
	}
}
