package singlevm

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/hint"
	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// check is one thing that the machine must have.
type check struct {
	name     string
	needed   bool // setup refuses without it
	optional bool // doctor passes without it
	look     func(context.Context) error
}

// Finding is what a check found.
type Finding struct {
	Check   string `json:"check"`
	OK      bool   `json:"ok"`
	Problem string `json:"problem,omitempty"`
	Note    string `json:"note,omitempty"`    // worth knowing, though nothing is wrong
	Untried bool   `json:"untried,omitempty"` // only root can check it
}

// free space that a setup needs, in bytes.
const neededSpace = 512 << 20

func (s *Setup) checks() []check {
	checks := []check{
		{name: "root", needed: true, look: s.root},
		{name: "kernel", needed: true, look: s.tryKernel},
		{name: "Docker Engine", needed: true, look: s.dockerAnswers},
		{name: "disk space", needed: true, look: s.space},
		{name: "bridge " + UnderlayBridge, needed: true, look: func(context.Context) error { return ownLink(UnderlayBridge, mark("underlay")) }},
		{name: "link " + underlayHost, needed: true, look: func(context.Context) error { return ownLink(underlayHost, mark("host")) }},
		{name: "address range " + underlayPrefix, needed: true, look: rangeFree},
		{name: "ports", needed: true, look: s.portsFree},
	}
	for _, need := range packages.For(packages.Cluster) {
		checks = append(checks, check{name: need.Name, needed: !need.Optional, optional: need.Optional, look: func(ctx context.Context) error {
			return lack(need.Check(ctx, installCommand()))
		}})
	}
	checks = append(checks, s.cephChecks()...)
	// optional, but old ones do not work
	for _, need := range packages.For(packages.Machines) {
		if need.Here() {
			checks = append(checks, check{name: need.Name, needed: true, look: func(ctx context.Context) error { return lack(need.CheckVersion(ctx)) }})
		}
	}
	for _, source := range []string{"cluster/cmd/ciao", "singlevm/cmd/singlevm"} {
		program := path.Base(source)
		checks = append(checks, check{name: "program " + program, needed: true, look: func(context.Context) error {
			if !exists(s.program(program)) {
				return fmt.Errorf("%w: %s is missing: keep the programs of a release in one directory, or build it with `make build` or `go install github.com/ciaocloud/ciao/%s@latest`", cluster.ErrNotFound, s.program(program), source)
			}
			return hasDaemons(s.program(program))
		}})
	}
	return append(checks, check{name: "firewall", look: firewallOpen}, check{name: "nftables", look: s.nftablesOpen})
}

// hasDaemons refuses a build with only the client, which setup would start in place of working
// daemons.
func hasDaemons(program string) error {
	info, err := buildinfo.ReadFile(program)
	if err == nil && slices.Contains(info.Settings, debug.BuildSetting{Key: "-tags", Value: "clientonly"}) {
		return fmt.Errorf("%w: %s is only the client: replace it with the one in ciao-linux-%s.tar.gz", cluster.ErrConflict, program, runtime.GOARCH)
	}
	return nil
}

// Doctor checks everything that setup needs.
func (s *Setup) Doctor(ctx context.Context) []Finding {
	checks := s.checks()
	findings := make([]Finding, len(checks))
	for i, check := range checks {
		switch err := check.look(ctx); {
		case err == nil:
			findings[i] = Finding{Check: check.name, OK: true}
		case check.optional:
			findings[i] = Finding{Check: check.name, OK: true, Note: err.Error() + " (optional)"}
		case check.name != "root" && os.Geteuid() != 0 && errors.Is(err, cluster.ErrPermission):
			findings[i] = untried(check.name)
		default:
			findings[i] = Finding{Check: check.name, Problem: err.Error()}
		}
	}
	for _, need := range packages.Missing(packages.Machines) {
		findings = append(findings, Finding{Check: need.Name, OK: true, Note: fmt.Sprintf("%v; it %s", need.Check(ctx, installCommand()), need.Why)})
	}
	if problem := s.engineRuntime(ctx); problem != "" {
		findings = append(findings, Finding{Check: "Docker's runtime", Problem: problem})
	}
	if note := s.otherEngine(ctx); note != "" {
		findings = append(findings, Finding{Check: "Docker's context", OK: true, Note: note})
	}
	if os.Geteuid() != 0 {
		return append(findings, untried("virtual machines"))
	}
	// a cluster works without them
	return append(findings, Finding{Check: "virtual machines", OK: true, Note: s.accelerator(ctx)})
}

func untried(check string) Finding {
	return Finding{Check: check, Untried: true, Note: "not tried, because that needs root"}
}

// lack gives an error of this machine its class.
func lack(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", cluster.ErrNotFound, err)
}

// root refuses an ordinary user.
func (s *Setup) root(context.Context) error {
	if os.Geteuid() == 0 {
		return nil
	}
	words := []string{hint.Program("singlevm")}
	for _, argument := range s.arguments {
		words = append(words, terminal.Quote(argument))
	}
	return fmt.Errorf("%w: this command needs root: run `%s`", cluster.ErrPermission, hint.Sudo(strings.Join(words, " ")))
}

// otherEngine says so if the docker command does not use the cluster's engine, or returns "".
func (s *Setup) otherEngine(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, s.scaled(engineTimeout))
	defer cancel()
	out, _ := exec.CommandContext(ctx, "docker", "context", "inspect", "--format={{.Endpoints.docker.Host}}").Output()
	used := strings.TrimSpace(string(out))
	if packages.IsPodman(ctx, "docker") {
		used = "Podman"
	}
	if used == "" || used == s.engine.DaemonHost() {
		return ""
	}
	return fmt.Sprintf("Your docker command uses %s, and so do builds. The cluster uses %s.", used, s.engine.DaemonHost())
}

func (s *Setup) dockerAnswers(ctx context.Context) error {
	return install.EngineAnswers(ctx, s.engine)
}

// engineRuntime says why tenants could use GPUs without a grant, or returns "".
func (s *Setup) engineRuntime(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	info, _ := s.engine.Info(ctx) // dockerAnswers reports a failure
	return container.RuntimeProblem(info)
}

func (s *Setup) space(context.Context) error {
	directory := s.layout.Root
	for !exists(directory) {
		directory = filepath.Dir(directory)
	}
	if err := install.HasSpace(directory, neededSpace); err != nil {
		return fmt.Errorf("%w, or choose another --directory", err)
	}
	if err := startsPrograms(directory); err != nil || !exists(s.layout.Controller()) {
		return err
	}
	return install.HasSpace(s.layout.Controller(), littleSpace) // the store may have a disk of its own
}

// startsPrograms refuses a disk from which the daemons' programs cannot be started.
func startsPrograms(directory string) error {
	var disk unix.Statfs_t
	err := cluster.Wrap(unix.Statfs(directory, &disk), "look at the disk of %s", directory)
	if err == nil && disk.Flags&unix.ST_NOEXEC != 0 {
		err = fmt.Errorf("%w: the disk of %s is mounted with noexec, so the daemons' programs cannot be started from it: mount it without, or choose another --directory", cluster.ErrConflict, directory)
	}
	return err
}

// littleSpace is the free space at which the controller's store stops taking anything new.
const littleSpace = 128 << 20

// full says that the store's disk is full or nearly so. It is empty when there is room.
func (s *Setup) full() string {
	directory := s.layout.Controller()
	disk, err := diskspace.Of(directory)
	switch free := disk.Free; {
	case err != nil: // there is no store
		return ""
	case free < littleSpace/2:
		return fmt.Sprintf("the disk of %s is full: %d MiB are left, and no new instances are accepted: free some space there", directory, free>>20)
	case free < littleSpace:
		return fmt.Sprintf("the disk of %s is almost full: %d MiB are left: free some space there", directory, free>>20)
	}
	return ""
}

func ownLink(name, alias string) error {
	link, err := netlink.LinkByName(name)
	if err != nil || link.Attrs().Alias == alias {
		return nil
	}
	return notOurs(name)
}

// portsFree refuses ports that another program uses.
func (s *Setup) portsFree(ctx context.Context) error {
	if status, err := s.supervisor.Status(ctx); err == nil && len(status) > 0 {
		return nil // they are our own daemons'
	} else if errors.Is(err, os.ErrPermission) {
		return cluster.ErrPermission
	}
	return checkPorts(ctx)
}

// checkPorts binds the daemons' ports at the cluster's address, which need not exist yet. A
// listener on another address, such as the forward of a development VM, is no conflict.
func checkPorts(ctx context.Context) error {
	anyAddress := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) error {
		var err error
		failed := socket.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) })
		return errors.Join(failed, err)
	}}
	for name, port := range map[string]int{"scheduler": config.SSNTPPort, "controller": config.APIPort} {
		listener, err := anyAddress.Listen(ctx, "tcp4", fmt.Sprintf("%s:%d", HostAddress, port))
		if err != nil {
			return fmt.Errorf("%w: port %d, which the %s needs, is in use (%w): `%s` shows which process uses it", cluster.ErrConflict, port, name, err, hint.Sudo("ss -ltnp"))
		}
		listener.Close()
	}
	return nil
}

// firewallOpen warns of a firewalld that drops what instances send outside, because somebody took
// the link out of the zone into which the gateway puts it.
func firewallOpen(ctx context.Context) error {
	if os.Geteuid() != 0 && packages.Find("firewall-cmd") != "" {
		return cluster.ErrPermission
	}
	firewalld := func(arguments ...string) bool {
		return exec.CommandContext(ctx, "firewall-cmd", arguments...).Run() == nil
	}
	if _, err := netlink.LinkByName(underlayHost); err != nil || !firewalld("--state") || firewalld("--zone=trusted", "--query-interface="+underlayHost) {
		return nil
	}
	return fmt.Errorf("%w: firewalld may drop what instances send outside: allow it with `%s`", cluster.ErrConflict, hint.Sudo("firewall-cmd --zone=trusted --change-interface="+underlayHost))
}

// nftablesOpen finds rules of the machine's own that drop what instances send: nobody else can
// accept it.
func (s *Setup) nftablesOpen(context.Context) error {
	if os.Geteuid() != 0 {
		return cluster.ErrPermission
	}
	commands, err := s.firewall.Obstacles()
	if err != nil || len(commands) == 0 {
		return err
	}
	for i := range commands {
		commands[i] = hint.Sudo(commands[i])
	}
	return fmt.Errorf("%w: this machine's own rules drop what instances send: run `%s`, and add the same to the file that sets them", cluster.ErrConflict, strings.Join(commands, "` and `"))
}
