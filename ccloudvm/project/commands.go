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
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/templates"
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
}

func newVM(i ccloudvm.Instance, m machine, booted bool) VM {
	vm := VM{Name: i.Name, Tools: m.link.Applied.Tools, dir: m.workDir, patience: 10 * time.Second}
	vm.Localhost, vm.DevContainer = m.link.Localhost != nil, m.DevContainer != ""
	if vm.DevContainer {
		vm.commands = []command{{text: guest.Quote(devContainerProgram, "up", m.DevContainer)}}
	}
	vm.commands = append(vm.commands, parseCommands(m.Up)...)
	// With tools, a command without & usually installs dependencies, and is not worth a wait.
	vm.Starting = vm.DevContainer || booted && len(m.Up) > 0 && vm.Tools == nil
	if strings.HasPrefix(i.Accelerator, "tcg") {
		vm.patience *= 10
	}
	return vm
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
	return len(vm.eachServer("")) > 0 || vm.composes() && slices.ContainsFunc(endpoints, func(e Endpoint) bool { return !forward.IsServicePort(e.Guest) })
}

func (vm VM) composes() bool { return slices.ContainsFunc(vm.commands, command.composes) }

// command is an entry of project.up.
type command struct {
	text   string // without a final &
	server string // identifies a command that ends with &; an edit changes it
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

// errUnbound means that a guest_only directory is no longer mounted, so that commands would write
// to the host instead.
var errUnbound = errors.New("a guest_only directory is not mounted")

// run checks the bind mounts, stops the servers that are no longer among the commands, and runs the
// commands. It takes one SSH session.
func (vm *VM) run(ctx context.Context, binds []state.Bind, o Options) error {
	begin := []string{"begin", vm.Name, strconv.Itoa(int(vm.patience.Seconds())), strconv.Itoa(int(vm.firstURLPatience().Seconds()))}
	var calls []string
	for _, b := range binds {
		if inside(guestOnlyDir, b.From) {
			calls = append(calls, guest.Quote("bound", b.From, b.To))
		}
	}
	if o.Restart && (vm.composes() || vm.DevContainer) {
		calls = append(calls, "restart_containers")
	}
	for i, c := range vm.commands {
		switch {
		case c.composes():
			calls = append(calls, guest.Quote("run", strconv.Itoa(i), c.text, "check_containers"), "await_containers")
		case c.server == "":
			calls = append(calls, guest.Quote("run", strconv.Itoa(i), c.text))
		default:
			if calls = append(calls, guest.Quote("serve", c.server, c.text)); !o.Restart {
				begin = append(begin, c.server)
			}
		}
	}
	return vm.call(ctx, slices.Concat([]string{guest.Quote(begin...)}, calls, vm.eachServer("await"), vm.eachServer("check")), o)
}

// stopServers stops all servers that up has started.
func (vm *VM) stopServers(ctx context.Context, o Options) error {
	return (&VM{Name: vm.Name, patience: vm.patience}).run(ctx, nil, o)
}

// Check returns an error if a new server has failed since [Project.Up] saw it listen, or a
// container of Compose has.
func (vm *VM) Check(ctx context.Context, o Options) error {
	calls := vm.eachServer("check")
	if vm.composes() {
		calls = append(calls, "check_containers")
	} else if len(vm.ports) == 0 {
		return nil
	}
	return vm.call(ctx, calls, o)
}

// Logs returns the command that prints the end of the output of a VM's servers and containers.
func Logs(follow bool) (guest.Command, error) {
	script, err := templates.Read("ccloudvm/up.sh")
	return guest.Command{Argv: []string{"sh"}, Stdin: strings.NewReader(fmt.Sprintf("%slogs %t < /dev/null\n", script, follow))}, err
}

func (vm *VM) eachServer(function string) (calls []string) {
	for i, c := range vm.commands {
		if c.server != "" {
			calls = append(calls, guest.Quote(function, strconv.Itoa(i), c.server))
		}
	}
	return calls
}

// call calls functions of up.sh in the guest. The script is passed on standard input, so that a
// command's `pkill -f` does not match it.
func (vm *VM) call(ctx context.Context, calls []string, o Options) error {
	script, err := templates.Read("ccloudvm/up.sh")
	if err != nil {
		return err
	}
	script += "{\n" + strings.Join(calls, "\n") + "\n} < /dev/null\n"
	ctx, cancel := limited(ctx, "project.up")
	defer cancel()
	var out guest.Output
	err = o.Run(ctx, vm.Name, guest.Command{Argv: []string{"sh"}, Login: true, Env: o.Env, Dir: vm.dir, Stdin: strings.NewReader(script), Stdout: &out})
	if exit, ok := errors.AsType[*guest.ExitError](err); ok {
		err = ccloudvm.GuestError(nil, "the shell for project.up in %s ended with status %d; `ccloudvm up` tries again", vm.Name, exit.Code)
	}
	if err != nil {
		return instance.EndedBy(ctx, err, "up")
	}
	return vm.readReports(out.String(), o)
}

// readReports acts on the output of up.sh: in each line, a word and its arguments.
func (vm *VM) readReports(reports string, o Options) error {
	for line := range strings.Lines(reports) {
		var word string
		var n, status int
		_, _ = fmt.Sscan(line, &word, &n, &status)
		switch {
		case word == "unbound":
			return errUnbound
		case word == "port":
			vm.ports = append(vm.ports, n)
		case word == "container":
			return ccloudvm.GuestError(nil, "the %s; %s", terminal.Printable(strings.TrimSpace(line)), vm.waysOn())
		case n < 0 || n >= len(vm.commands):
		case word == "failed":
			return ccloudvm.GuestError(nil, "%q failed with status %d; %s", vm.commands[n].text, status, vm.waysOn())
		case word == "ended":
			o.Say("warning: %q has ended with status 0; see `ccloudvm logs --servers %s`.", vm.commands[n].text, vm.Name)
			vm.commands[n].server = "" // Check need not repeat this
		case word == "silent":
			o.Say("%q is running, but no port of it was seen yet.", vm.commands[n].text)
		}
	}
	return nil
}

func (vm *VM) waysOn() string {
	if vm.throwaway {
		return "--keep keeps the VM after a failure"
	}
	connect := "connect"
	if vm.DevContainer {
		connect += " --vm"
	}
	return fmt.Sprintf("%s keeps running: `ccloudvm %s %[1]s` opens a shell, and `ccloudvm up` tries again", vm.Name, connect)
}
