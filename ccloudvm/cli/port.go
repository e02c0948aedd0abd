package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *command) port() *cli.Command {
	return &cli.Command{
		Name: "port", Aliases: []string{"ports"}, Usage: "Add, list and remove forwarded ports", Category: sharing,
		UsageText:   "  ccloudvm port add vm1 8080:80\n  ccloudvm port list vm1\n  ccloudvm port remove vm1 8080",
		Subcommands: []*cli.Command{c.addPorts(), c.listPorts(), c.removePorts()},
	}
}

func (c *command) addPorts() *cli.Command {
	return &cli.Command{
		Name: "add", ArgsUsage: "[NAME] PORT…", Usage: "Forward host ports to the guest, also while it runs",
		UsageText: "  ccloudvm port add vm1 3000 8080:80 0.0.0.0:8443:443\n  ccloudvm port add vm1 8000-8010:8000-8010 5353:53/udp",
		Description: `PORT is [[ADDRESS:]HOST:]GUEST[/udp], where HOST and GUEST are ports or ranges. The default
ADDRESS is the instance's own. Several host ports may be forwarded to one guest port.`,
		BashComplete: c.completeInstance,
		Action: c.onWords(func(run *cli.Context, m *instance.Manager, name string, words []string) error {
			ports, err := portArguments("port", words, run.App.ErrWriter)
			if err != nil {
				return err
			}
			if err := c.change(run, m, name, state.Overrides{Ports: ports, KeepPorts: true}, instance.Removal{}); err != nil {
				return err
			}
			i, err := m.Get(run.Context, name)
			if err == nil {
				c.say("Forwarding %s", describePorts(i.Address, addedPorts(i.Ports, ports)))
			}
			return err
		}),
	}
}

// addedPorts returns the ports of an instance that were asked for, with the addresses that they
// got.
func addedPorts(all, asked []ccloudvm.Port) (added []ccloudvm.Port) {
	wanted := map[ccloudvm.Port]bool{}
	for _, p := range asked {
		p.HostIP = ""
		wanted[p] = true
	}
	for _, p := range all {
		if wanted[ccloudvm.Port{Host: p.Host, Guest: p.Guest, Protocol: p.Protocol}] {
			added = append(added, p)
		}
	}
	return added
}

func (c *command) removePorts() *cli.Command {
	return &cli.Command{
		Name: "remove", Aliases: []string{"rm"}, ArgsUsage: "[NAME] PORT…", Usage: "Stop forwarding host ports",
		UsageText:    "  ccloudvm port remove vm1 8080 8000-8010:8000-8010 5353/udp",
		Description:  "It removes static forwards. `ccloudvm edit --auto-ports=false` turns automatic ones off.",
		BashComplete: c.completeInstance,
		Action: c.onWords(func(run *cli.Context, m *instance.Manager, name string, words []string) error {
			ports, err := portArguments("port", words, run.App.ErrWriter)
			if err != nil {
				return err
			}
			return c.change(run, m, name, state.Overrides{}, instance.Removal{Ports: ports})
		}),
	}
}

func (c *command) listPorts() *cli.Command {
	return c.output.For(&cli.Command{
		Name: "list", Aliases: []string{"ls"}, ArgsUsage: "[NAME]", Usage: "List the static and automatic forwards of an instance",
		UsageText: "  ccloudvm port list vm1\n  ccloudvm port list vm1 -o json", BashComplete: c.completeInstance,
		Action: c.on(func(run *cli.Context, m *instance.Manager, name string) error {
			report, err := m.Ports(run.Context, name)
			if err != nil {
				return err
			}
			if report.Limited != "" {
				c.say("warning: automatic forwards and servers on the localhost of %s cannot be reached: %s", name, report.Limited)
			}
			return terminal.List(c.streams.Out, c.output, report.Forwards, portColumns)
		}),
	})
}

var portColumns = []terminal.Column[forward.Status]{
	{Title: "host", Value: func(s forward.Status) string { return fmt.Sprintf("%s:%d", s.Address, s.Host) }},
	{Title: "guest", Value: func(s forward.Status) string { return strconv.Itoa(s.Guest) }},
	{Title: "protocol", Value: func(s forward.Status) string { return s.Protocol }},
	{Title: "kind", Value: func(s forward.Status) string {
		if s.Auto {
			return "auto"
		}
		return "static"
	}},
	{Title: "state", Value: func(s forward.Status) string {
		if s.Active {
			return "active"
		}
		return "inactive: " + s.Reason
	}},
}

// describePorts lists forwards on one line, with consecutive ones as a range.
func describePorts(own netip.Addr, ports []ccloudvm.Port) string {
	var texts []string
	for len(ports) > 0 {
		first, n := ports[0], 1
		for n < len(ports) && ports[n] == shifted(first, n) {
			n++
		}
		span := func(from int) string {
			if n == 1 {
				return strconv.Itoa(from)
			}
			return fmt.Sprintf("%d-%d", from, from+n-1)
		}
		text := fmt.Sprintf("%s:%s to %s", cmp.Or(first.HostIP, own.String()), span(first.Host), span(first.Guest))
		if first.Protocol != "" {
			text += "/" + first.Protocol
		}
		texts, ports = append(texts, text), ports[n:]
	}
	return strings.Join(texts, ", ")
}

func shifted(p ccloudvm.Port, by int) ccloudvm.Port {
	p.Host, p.Guest = p.Host+by, p.Guest+by
	return p
}

// maxRange bounds the ports of one range.
const maxRange = 256

// portArguments parses the values of --port, or the arguments of `port add` and `port remove`. It
// warns about a HOST-GUEST pair that looks like a range.
func portArguments(what string, words []string, warnings io.Writer) (all []ccloudvm.Port, err error) {
	for _, word := range words {
		ports, err := parsePorts(word)
		if err != nil {
			return nil, terminal.Usage("%s %s: %v", what, terminal.Quote(word), err)
		}
		p := ports[0]
		if strings.Contains(word, fmt.Sprintf("%d-%d", p.Host, p.Guest)) && p.Host < p.Guest && p.Guest-p.Host < maxRange {
			fmt.Fprintf(warnings, "warning: %s means host port %d to guest port %d; for a range, write %[2]d-%[3]d:%[2]d-%[3]d\n",
				word, p.Host, p.Guest)
		}
		all = append(all, ports...)
	}
	return all, nil
}

// portSyntax matches [ADDRESS:][HOST[-LAST]:]GUEST[-LAST][/PROTOCOL].
var portSyntax = regexp.MustCompile(`^(?:([^:/-]*[^:/\d-][^:/-]*|):)?(?:(\d+)(?:-(\d+))?:)?(\d+)(?:-(\d+))?(?:/(?i:(tcp|udp)))?$`)

// parsePorts parses a forward in Docker's syntax, or in the original ccloudvm's HOST-GUEST.
//
// A-B alone keeps its released meaning, HOST-GUEST, which never had UDP. A-B/udp is a range.
func parsePorts(text string) ([]ccloudvm.Port, error) {
	match := portSyntax.FindStringSubmatch(text)
	if match == nil {
		return nil, errors.New("write [[ADDRESS:]HOST:]GUEST[/udp], such as 3000, 8080:80, 0.0.0.0:8080:80 or 8000-8010:8000-8010")
	}
	var numbers [4]int // the first and last port of the host and of the guest
	for i, digits := range match[2:6] {
		if digits == "" {
			continue
		}
		n, err := strconv.ParseUint(digits, 10, 16)
		if err != nil || n == 0 {
			return nil, fmt.Errorf("a port must be from 1 to 65535, not %s", digits)
		}
		numbers[i] = int(n)
	}
	host, lastHost, guest, lastGuest := numbers[0], cmp.Or(numbers[1], numbers[0]), numbers[2], cmp.Or(numbers[3], numbers[2])
	first := ccloudvm.Port{Host: host, Guest: guest, HostIP: state.HostIP(match[1])}
	if strings.EqualFold(match[6], ccloudvm.UDP) {
		first.Protocol = ccloudvm.UDP
	}
	count := lastGuest - guest + 1
	if host == 0 {
		first.Host = guest
		if first.Protocol == "" {
			first.Guest, count = lastGuest, 1
		}
	}
	switch {
	case count < 1 || lastHost < host:
		return nil, errors.New("a range must go from the lower port to the higher one")
	case host != 0 && lastHost-host+1 != count:
		return nil, fmt.Errorf("it has %d host ports and %d guest ports; write ranges of equal length", lastHost-host+1, count)
	case count > maxRange:
		return nil, fmt.Errorf("a range can have %d ports, not %d", maxRange, count)
	}
	ports := make([]ccloudvm.Port, count)
	for i := range ports {
		ports[i] = shifted(first, i)
	}
	return ports, nil
}
