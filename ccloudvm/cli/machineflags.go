package cli

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// machine holds the machine flags of create, start and edit.
type machine struct {
	mem, cpus, disk, qemuPort int
	hostIP                    string
	mounts, drives, ports     []string
	networks, egress          []string
	allow, secrets            []string
	timeout                   time.Duration
}

// flags returns the flags of commands that boot a machine.
func (m *machine) flags() []cli.Flag {
	return append(m.parts(), m.timeoutFlag())
}

// diskFlag is for commands that create or grow a disk.
func (m *machine) diskFlag() cli.Flag {
	return &cli.GenericFlag{Name: "disk", Value: &amount{&m.disk, "G"}, Usage: "disk `SIZE`, such as 20G; a bare number is in GiB"}
}

func (m *machine) sizeFlags() []cli.Flag {
	return []cli.Flag{
		&cli.GenericFlag{Name: "mem", Value: &amount{&m.mem, "M"}, Usage: "memory `SIZE`, such as 2G; a bare number is in MiB"},
		&cli.IntFlag{Name: "cpus", Destination: &m.cpus, Usage: "`NUMBER` of CPUs"},
	}
}

// basics returns the flags that a throw-away VM has, too.
func (m *machine) basics() []cli.Flag {
	return slices.Concat(m.sizeFlags(), []cli.Flag{
		terminal.Repeated(&cli.StringFlag{Name: "port", Usage: "forward a `PORT`, such as 3000, 8080:80 or 0.0.0.0:5353:53/udp"}, &m.ports),
		terminal.Repeated(&cli.StringFlag{Name: "mount", Usage: "share the directory `PATH`, such as ~/src, ~/src:/work or ~/src,ro"}, &m.mounts),
	}, m.sandboxFlags())
}

func (m *machine) timeoutFlag() cli.Flag {
	return &cli.DurationFlag{Name: "timeout", Destination: &m.timeout, Usage: "give up after this `TIME`, such as 10m"}
}

func (m *machine) parts() []cli.Flag {
	return append(m.basics(),
		&cli.BoolFlag{Name: "auto-ports", Usage: "forward the guest's listening ports (the default when new; or =false)"},
		terminal.Repeated(&cli.StringFlag{Name: "drive", Usage: "attach the disk `PATH,FORMAT`, such as /data/disk.qcow2,qcow2"}, &m.drives),
		terminal.Repeated(&cli.StringFlag{Name: "network", Usage: "join the network `NAME`; none leaves all networks"}, &m.networks),
		&cli.IntFlag{Name: "qemuport", Destination: &m.qemuPort, Usage: "TCP `PORT` on localhost for the guest's second serial port"},
	)
}

// limit is the command's context with the deadline of --timeout.
func (m *machine) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	if m.timeout > 0 {
		return instance.WithTimeout(ctx, m.timeout)
	}
	return context.WithCancel(ctx)
}

// overrides parses the flags.
func (m *machine) overrides(run *cli.Context, caller instance.Caller) (state.Overrides, error) {
	o := state.Overrides{MemMiB: m.mem, CPUs: m.cpus, DiskGiB: m.disk, QEMUPort: m.qemuPort, HostIP: m.hostIP, Networks: m.networks}
	for flag, value := range map[string]int{"mem": m.mem, "cpus": m.cpus, "disk": m.disk, "qemuport": m.qemuPort} {
		if run.IsSet(flag) && value <= 0 {
			return o, terminal.Usage("--%s %d: it must be greater than 0", flag, value)
		}
	}
	if run.IsSet("timeout") && m.timeout < time.Second {
		return o, terminal.Usage("--timeout must be at least 1s")
	}
	for _, text := range m.mounts {
		shared, err := mount(text)
		if err != nil {
			return o, err
		}
		o.Mounts = append(o.Mounts, shared)
	}
	for _, text := range m.drives {
		parts := strings.SplitN(text, ",", 3)
		if len(parts) < 2 {
			return o, terminal.Usage("--drive %s: write PATH,FORMAT[,OPTION,…], such as /data/disk.qcow2,qcow2", text)
		}
		o.Drives = append(o.Drives, ccloudvm.Drive{Path: absolute(parts[0]), Format: parts[1], Options: strings.Join(parts[2:], ",")})
	}
	ports, err := portArguments("--port", m.ports, run.App.ErrWriter)
	if err != nil {
		return o, err
	}
	o.Ports = ports
	if run.IsSet("auto-ports") {
		o.AutoPorts = new(run.Bool("auto-ports"))
	}
	err = m.sandbox(caller, &o)
	return o, err
}

// absolute is a path of the host as people type it. The shell replaces a ~ only at the beginning of
// a word.
func absolute(path string) string {
	if first, rest, _ := strings.Cut(path, "/"); first == "~" {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Join(home, rest)
		}
	}
	if full, err := filepath.Abs(path); err == nil && path != "" {
		return full
	}
	return path
}

// mount reads PATH[:GUEST-PATH], or TAG,SECURITY-MODEL,PATH[:GUEST-PATH] to say more. Without a
// tag, the same paths always get the same one.
func mount(text string) (m ccloudvm.Mount, err error) {
	plain, virtiofs := strings.CutSuffix(text, ",virtiofs")
	for suffix, readOnly := range map[string]bool{",ro": true, ":ro": true, ",rw": false, ":rw": false} {
		if rest, found := strings.CutSuffix(plain, suffix); found {
			plain, m.ReadOnly = rest, readOnly
			break
		}
	}
	if m.Virtiofs = virtiofs; !virtiofs { // the options come in either order
		plain, m.Virtiofs = strings.CutSuffix(plain, ",virtiofs")
	}
	// The name of a directory may have colons and commas.
	if at := max(strings.LastIndex(plain, ":/"), strings.LastIndex(plain, ":~/")); at > 0 && !isDirectory(plain) {
		plain, m.GuestPath = plain[:at], filepath.Clean(plain[at+1:])
	}
	parts := strings.SplitN(plain, ",", 3)
	if isDirectory(plain) {
		parts = []string{plain}
	}
	last := parts[len(parts)-1]
	if host, inGuest, found := strings.Cut(last, ":"); found && !isDirectory(last) && isDirectory(host) {
		return m, terminal.Usage("--mount %s: %q is not an absolute path; write one such as %s:/work", text, inGuest, host)
	}
	if m.Path = absolute(last); m.GuestPath == m.Path {
		m.GuestPath = ""
	}
	switch {
	case len(parts) == 3:
		m.Tag, m.SecurityModel = parts[0], parts[1]
	case len(parts) == 1 && plain != "":
		m.Tag = fmt.Sprintf(ccloudvm.PathTag+"%08x", crc32.ChecksumIEEE([]byte(m.Path+m.GuestPath)))
	default:
		return m, terminal.Usage("--mount %s: expected PATH[:GUEST-PATH][,ro] or TAG,SECURITY-MODEL,PATH[,ro], such as ~/src or src,none,/home/me/src", text)
	}
	return m, nil
}

func isDirectory(path string) bool {
	info, err := os.Stat(absolute(path))
	return err == nil && info.IsDir()
}
