package project

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"mvdan.cc/sh/v3/syntax"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestd"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// VM is a running VM of a project.
type VM struct {
	Name string
	// Starting is set if its commands may have started a daemon that does not listen yet.
	Starting bool
	Tools    ccloudvm.Tools
	// Localhost and DevContainer tell whether the file has these keys.
	Localhost, DevContainer bool

	commands []command
	dir      string        // the project's directory in the guest
	patience time.Duration // how long a server may take to listen, or to stop
	ports    []int         // on which the new servers and containers listen

	throwaway bool
	forAgent  bool
	install   *layer.Install // set if the VM is new, and its install commands are to be cached
}

func newVM(i ccloudvm.Instance, m machine, booted bool) VM {
	vm := VM{Name: i.Name, Tools: m.link.Applied.Tools, dir: m.workDir, patience: patienceFor(i)}
	vm.Localhost, vm.DevContainer = m.link.Localhost != nil, m.DevContainer != ""
	if vm.DevContainer {
		vm.commands = []command{{text: guest.Quote(guestos.DevContainerProgram, "up", m.DevContainer)}}
	}
	vm.commands = append(vm.commands, projectCommands(m.Project)...)
	// With tools, a command without & usually installs dependencies, and is not worth a wait.
	vm.Starting = vm.DevContainer || booted && len(m.Up) > 0 && vm.Tools == nil
	return vm
}

// patienceFor returns how long a server in the instance may take to start.
func patienceFor(i ccloudvm.Instance) time.Duration {
	if strings.HasPrefix(i.Accelerator, "tcg") {
		return 100 * time.Second
	}
	return 10 * time.Second
}

// firstURLPatience is how long up waits while no server at all listens or answers. Only the ports
// that it sees are forwarded from localhost, so that is worth a longer wait.
func (vm VM) firstURLPatience() time.Duration {
	if vm.Localhost {
		return 6 * vm.patience
	}
	return vm.patience
}

// Serves reports whether the commands have started something that may yet answer HTTP requests.
func (vm VM) Serves(endpoints []Endpoint) bool {
	return slices.ContainsFunc(vm.commands, func(c command) bool { return c.server != "" }) || vm.composes() && slices.ContainsFunc(endpoints, func(e Endpoint) bool { return !forward.IsServicePort(e.Guest) })
}

func (vm VM) composes() bool { return slices.ContainsFunc(vm.commands, command.composes) }

// command is an entry of project.up.
type command struct {
	text   string // without a final &
	server string // identifies a command that ends with &; an edit changes it
	// optional is set if a failure is only a warning. A migration is also confined.
	optional, migrates bool
}

// projectCommands returns the commands of up, try and migrate, in the order in which they run.
func projectCommands(p workload.Project) []command {
	commands := parseCommands(slices.Concat(p.Up, p.Try))
	for i := len(p.Up); i < len(commands); i++ {
		commands[i].optional = true
	}
	at := slices.IndexFunc(commands, func(c command) bool { return c.server != "" })
	if at < 0 {
		at = len(commands)
	}
	for i, line := range p.Migrate {
		commands = slices.Insert(commands, at+i, command{text: strings.TrimSpace(line), optional: true, migrates: true})
	}
	return commands
}

var composeUp = lazyregexp.New(`\bdocker[ -]compose\b.* up\b`)

// composes reports whether the command starts containers, and returns before they are ready.
func (c command) composes() bool { return c.server == "" && composeUp.MatchString(c.text) }

func parseCommands(lines []string) (commands []command) {
	copies := map[string]int{}
	for _, line := range lines {
		c := command{text: strings.TrimSpace(line)}
		if text, ok := cutBackground(c.text); ok {
			c.text = strings.TrimSpace(text)
			copies[c.text]++
			c.server = fmt.Sprintf("%.4x", sha256.Sum256(fmt.Append(nil, copies[c.text], " ", c.text)))
		}
		commands = append(commands, c)
	}
	return commands
}

// cutBackground returns a command without its final &, which a comment or a here-document may
// follow. If the command does not parse, the guest's shell reports that.
func cutBackground(command string) (before string, found bool) {
	file, err := syntax.NewParser().Parse(strings.NewReader(command), "")
	if err != nil || len(file.Stmts) == 0 || !file.Stmts[len(file.Stmts)-1].Background {
		return command, false
	}
	at := file.Stmts[len(file.Stmts)-1].Semicolon.Offset()
	return command[:at] + " " + command[at+1:], true
}

// installPrograms gives the guest those of ccloudvm's own programs that its commands use.
func (vm *VM) installPrograms(ctx context.Context, o Options) error {
	for _, name := range guestos.Programs() {
		if !slices.ContainsFunc(vm.commands, func(c command) bool {
			return strings.Contains(c.text, name) || c.migrates && name == guestos.ConfineProgram
		}) {
			continue
		}
		err := o.InGuest(ctx, vm.Name, func(ctx context.Context, g *guestos.Guest) error { return g.InstallProgram(ctx, name) })
		if err != nil {
			return ccloudvm.GuestError(nil, "cannot install %s in %s: %v", name, vm.Name, err)
		}
	}
	return nil
}

// errUnbound means that a guest_only directory is no longer mounted, so that commands would write
// to the host instead.
var errUnbound = errors.New("a guest_only directory is not mounted")

// run checks the bind mounts, stops the servers that are no longer among the commands, and runs the
// commands.
func (vm *VM) run(ctx context.Context, binds []state.Bind, o Options) error {
	return vm.call(ctx, (*guestos.Guest).Up, o, guestos.Up{
		Binds: guestOnlyBinds(binds), Patience: vm.patience, LongPatience: vm.firstURLPatience(),
		Restart: o.Restart, RestartContainers: o.Restart && (vm.composes() || vm.DevContainer),
	})
}

// stopServers stops all servers that up has started.
func (vm *VM) stopServers(ctx context.Context, o Options) error {
	return (&VM{Name: vm.Name, patience: vm.patience}).run(ctx, nil, o)
}

// Check returns an error if a new server has failed since [Project.Up] saw it listen, or a
// container of Compose has.
func (vm *VM) Check(ctx context.Context, o Options) error {
	if !vm.composes() && len(vm.ports) == 0 {
		return nil
	}
	return vm.call(ctx, (*guestos.Guest).CheckUp, o, guestos.Up{})
}

// Logs returns the command that prints the end of the output of a VM's servers and containers.
func Logs(follow bool) (guest.Command, error) {
	return guestos.Script("logs.sh", strconv.FormatBool(follow))
}

// call runs an operation on the VM's commands in the guest.
func (vm *VM) call(ctx context.Context, operation func(*guestos.Guest, context.Context, guestos.Up) (guestos.UpReport, error), o Options, up guestos.Up) error {
	up.VM, up.Dir, up.Env, up.Stderr = vm.Name, vm.dir, o.Env, terminal.Plain(o.Stderr)
	for _, c := range vm.commands {
		up.Commands = append(up.Commands, guestos.UpCommand{Text: c.text, Server: c.server, Composes: c.composes(), Optional: c.optional, Migrates: c.migrates})
	}
	ctx, cancel := limited(ctx, "project.up")
	defer cancel()
	var report guestos.UpReport
	err := o.InGuest(ctx, vm.Name, func(ctx context.Context, g *guestos.Guest) (err error) {
		report, err = operation(g, ctx, up)
		return err
	})
	if exit, ok := errors.AsType[*guest.ExitError](err); ok {
		err = ccloudvm.GuestError(nil, "the shell for project.up in %s ended with status %d; `ccloudvm up` tries again", vm.Name, exit.Code)
	} else if failure, ok := errors.AsType[*guestd.Error](err); ok {
		err = ccloudvm.GuestError(nil, "cannot run project.up in %s: %v; `ccloudvm up` tries again", vm.Name, failure)
	}
	if err != nil {
		return instance.EndedBy(ctx, err, "up")
	}
	return vm.act(report, o)
}

// act tells the user what the guest has reported.
func (vm *VM) act(report guestos.UpReport, o Options) error {
	vm.ports = append(vm.ports, report.Ports...)
	for i, c := range vm.commands {
		if slices.Contains(report.Silent, i) {
			o.Say("%q is running, but no port of it was seen yet.", c.text)
		}
		switch {
		case !slices.Contains(report.Ended, i):
			continue
		case c.migrates:
			o.Say("warning: the migration was not applied, for the reason above; `up` lets it change only the VM's services and new SQLite files. To run it without that limit: ccloudvm run %s -- %s", vm.Name, guest.Quote("sh", "-c", c.text))
		case c.optional:
			o.Say("warning: %q was only a guess, and did not work; see its output above.", c.text)
		default:
			o.Say("warning: %q has ended with status 0; see `ccloudvm logs --servers %s`.", c.text, vm.Name)
		}
		vm.commands[i].server = "" // Check need not repeat this
	}
	switch i := report.Failed; {
	case report.Unbound:
		return errUnbound
	case report.Container != "":
		return ccloudvm.GuestError(nil, "the container %s; %s", terminal.Printable(report.Container), vm.waysOn())
	case i == nil:
		return nil
	case *i < 0 || *i >= len(vm.commands):
		return ccloudvm.GuestError(nil, "project.up failed; %s", vm.waysOn())
	default:
		return ccloudvm.GuestError(nil, "%q failed with status %d; %s", vm.commands[*i].text, report.Status, vm.waysOn())
	}
}

func (vm *VM) waysOn() string {
	if vm.throwaway {
		return "--keep keeps the VM after a failure"
	}
	if vm.forAgent {
		return "the agent starts without the project's remaining commands"
	}
	connect := "connect"
	if vm.DevContainer {
		connect += " --vm"
	}
	return fmt.Sprintf("%s keeps running: `ccloudvm %s %[1]s` opens a shell, and `ccloudvm up` tries again", vm.Name, connect)
}
