//go:build linux && !clientonly

package hostcli

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// memberFlags are the flags of create and join.
type memberFlags struct {
	address, cpus, memory, class string
	disk, containerDisk          string
	fixed                        *bool
}

func (f *memberFlags) flags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "cpus", Destination: &f.cpus, Action: terminal.NotEmpty("cpus"), Usage: "offer this `NUMBER` of CPUs, or all; 0 hosts nothing"},
		&cli.StringFlag{Name: "memory", Destination: &f.memory, Action: terminal.NotEmpty("memory"), Usage: "offer this `SIZE` of memory (MiB, or such as 4GiB), or all"},
		&cli.StringFlag{
			Name:        "disk",
			Destination: &f.disk,
			Action:      terminal.NotEmpty("disk"),
			Usage:       "offer this `SIZE` of disk, or all (default: a quarter of Docker's disk)",
		},
		&cli.StringFlag{
			Name:        "container-disk",
			Destination: &f.containerDisk,
			Action:      terminal.NotEmpty("container-disk"),
			Usage:       "disk `SIZE` of one container (default: half of --disk, at most 10GiB)",
		},
		cpuClassFlag(&f.class, "`CLASS` of this machine's CPUs: low or high"),
		&cli.BoolFlag{
			Name:   "fixed-address",
			Action: func(_ *cli.Context, fixed bool) error { f.fixed = &fixed; return nil },
			Usage:  "keep the address even if the machine gets another one",
		},
		&cli.StringFlag{Name: "hostIP", Aliases: []string{"hip"}, Hidden: true, Destination: &f.address}, // CARAVELA's
	}
}

// settings parses the flags, and the argument with this machine's address, if there is one.
func (f *memberFlags) settings(own []string) (s install.EdgeSettings, err error) {
	if f.address != "" {
		own = append(own, f.address)
	}
	if len(own) > 1 {
		return s, terminal.Usage("this machine's address is given twice; remove -hostIP")
	}
	if len(own) == 1 {
		if s.Address, err = parseMemberAddress(own[0]); err != nil {
			return s, err
		}
	}
	s.CPUs, err = parseOffer(f.cpus, func(text string) (int64, error) {
		number, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return 0, terminal.Usage("--cpus %s: write a whole number, or all", terminal.Quote(text))
		}
		return int64(number), nil
	})
	if err != nil {
		return s, err
	}
	if s.MemoryMiB, err = parseOffer(f.memory, parseMemory); err != nil {
		return s, err
	}
	if s.DiskMiB, err = parseOffer(f.disk, parseDisk("--disk")); err != nil {
		return s, err
	}
	if s.ContainerDiskMiB, err = parseOffer(f.containerDisk, parseDisk("--container-disk")); err != nil {
		return s, err
	}
	s.FixedAddress = f.fixed
	s.CPUClass, err = parseCPUClass(f.class)
	return s, err
}

func parseOffer(text string, parse func(string) (int64, error)) (*cluster.Limit, error) {
	limit := cluster.Unlimited
	switch text {
	case "":
		return nil, nil
	case "all":
		return &limit, nil
	}
	amount, err := parse(text)
	limit = cluster.Limit(amount)
	return &limit, err
}

func parseDisk(flag string) func(string) (int64, error) {
	return func(text string) (int64, error) { return parseMiB(flag, text) }
}

func parseMemberAddress(text string) (netip.Addr, error) {
	if strings.Contains(text, "ciao1.") { // never repeat a secret
		return netip.Addr{}, terminal.Usage("the token must be the last argument of join: ciao edge join [IP] MEMBER-IP TOKEN")
	}
	address, err := netip.ParseAddr(strings.TrimSuffix(text, fmt.Sprint(":", edgeapi.Port)))
	if address = address.Unmap(); err != nil || !address.Is4() || !address.IsGlobalUnicast() {
		return netip.Addr{}, terminal.Usage("%s cannot be a member's address; use the IPv4 address of a network interface, such as 192.0.2.1", terminal.Quote(text))
	}
	return address, nil
}

const repeatedSetUp = `A new member offers all CPUs and memory, in the class low. Repeat the command to change the offer
or the address, or to repair the member; what you omit keeps its value.`

func (e *edgeCommands) create() *cli.Command {
	var flags memberFlags
	return e.output.For(&cli.Command{
		Name:        "create",
		ArgsUsage:   "[IP]",
		Usage:       "Start an edge with this machine as its first member, or repair a member",
		UsageText:   "  sudo ciao edge create 192.0.2.1\n  sudo ciao edge create --cpus 2 --memory 4GiB",
		Description: "IP is this machine's address; the default is that of the default route.\n" + repeatedSetUp,
		Flags:       flags.flags(),
		Action: e.local(func(run *cli.Context) error {
			settings, err := flags.settings(run.Args().Slice())
			if err != nil {
				return err
			}
			members, err := e.machine.CreateEdge(run.Context, settings)
			if err != nil {
				return err
			}
			token, err := e.newToken(run, members[0].Address, edge.DefaultTokenLife)
			if err != nil {
				return err
			}
			defer tellOfBoot(run)
			if !e.forPeople() {
				return terminal.Show(run.App.Writer, *e.output, token, edgeTokenColumns)
			}
			_, err = fmt.Fprintf(run.App.Writer, "%s\nTo add a machine, install ciao on it and run\n  %s\nThe token is valid until %s; `ciao edge token` on any member creates another.\n",
				describeMember(members), token.command(), token.Expires.Local().Format("Monday 15:04"))
			return err
		}),
	})
}

func (e *edgeCommands) join() *cli.Command {
	var flags memberFlags
	return e.output.For(&cli.Command{
		Name:      "join",
		ArgsUsage: "[IP] MEMBER-IP [TOKEN]",
		Usage:     "Join the edge of another member",
		UsageText: "  sudo ciao edge join 192.0.2.2 192.0.2.1 ciao1.9f3c….K7QX…\n  sudo ciao edge join 192.0.2.1 - <token.txt",
		Description: `IP is this machine's address; the default is that of the route to MEMBER-IP.
TOKEN is required, and comes from ` + "`ciao edge token`" + `; - reads it from standard input.
` + repeatedSetUp,
		Flags: flags.flags(),
		Action: e.local(func(run *cli.Context) error {
			addresses, token, err := joinArguments(run)
			if err != nil {
				return err
			}
			last := len(addresses) - 1
			contact, err := parseMemberAddress(addresses[last])
			if err != nil {
				return err
			}
			settings, err := flags.settings(addresses[:last])
			if err != nil {
				return err
			}
			members, err := e.machine.JoinEdge(run.Context, settings, contact, token)
			if err != nil {
				return err
			}
			defer tellOfBoot(run)
			if !e.forPeople() {
				return terminal.List(run.App.Writer, *e.output, members, memberColumns)
			}
			_, err = fmt.Fprintln(run.App.Writer, describeMember(members))
			return err
		}),
	})
}

// joinArguments separates one or two addresses from the token.
func joinArguments(run *cli.Context) (addresses []string, token string, err error) {
	const remedy = "to get one, run `ciao edge token` on a member"
	args := run.Args().Slice()
	addresses, token = args[:len(args)-1], args[len(args)-1]
	if _, err := parseMemberAddress(token); err == nil {
		for _, text := range addresses {
			if _, err := parseMemberAddress(text); err != nil {
				return nil, "", err
			}
		}
		return nil, "", terminal.Usage("the token is missing after the addresses; %s", remedy)
	}
	if len(addresses) == 0 {
		return nil, "", terminal.Usage("join needs the IPv4 address of a member, and then a token; %s", remedy)
	}
	if token == "-" {
		if token, err = terminal.Interruptible(run.Context, func() (string, error) { return readToken(run.App.Reader) }); err != nil {
			return nil, "", err
		}
	}
	if _, err := cluster.ParseJoinToken(token); err != nil {
		return nil, "", terminal.Usage("the token is missing or incomplete (it looks like ciao1.9f3c….K7QX…); %s", remedy)
	}
	return addresses, strings.TrimSpace(token), nil
}

// describeMember summarises a list of members that begins with this one.
func describeMember(members []edgeapi.Member) string {
	self := members[0]
	text := fmt.Sprintf("Ready at %s, with %s CPUs and %d MiB free", self.Address, self.Free.CPU, self.Free.MemoryMiB)
	switch others := len(members) - 1; others {
	case 0:
		text += "."
	case 1:
		text += "; 1 other member is known."
	default:
		text += fmt.Sprintf("; %d other members are known.", others)
	}
	if self.Disk != nil {
		text += fmt.Sprintf("\nDisk used: %s; one container may use %d MiB.", describeDisk(self.Disk), self.Disk.ContainerMiB)
	}
	if self.Unreachable {
		text += fmt.Sprintf("\nOthers cannot reach TCP port %d here, so this member hosts only its own containers.", edgeapi.Port)
	}
	return text
}

func (e *edgeCommands) exit() *cli.Command {
	var force bool
	return &cli.Command{
		Name:      "exit",
		Usage:     "Leave the edge, and remove ciao's containers, daemons and files",
		UsageText: "  sudo ciao edge exit",
		Description: `It deletes the containers that this member asked for, and those that it hosts for others.
It changes nothing if data would be lost, or if a host of its containers does not answer.`,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "force", Destination: &force, Usage: "delete data, and abandon containers on silent hosts"}},
		Action: e.local(func(run *cli.Context) error {
			backup, err := e.machine.ExitEdge(run.Context, install.EdgeExit{Force: force, Save: saveBackup(e.machine), Progress: printProgress(run)})
			if err != nil {
				return err
			}
			fmt.Fprintln(run.App.ErrWriter, "This machine has left the edge, and ciao's files are removed.")
			if backup != "" {
				fmt.Fprintf(run.App.ErrWriter, "The tenants and workloads that you had added are saved in %s, with their cluster's CA key; keep that file private.\n", backup)
			}
			return nil
		}),
	}
}

func printProgress(run *cli.Context) func(edgeapi.Progress) {
	return func(p edgeapi.Progress) { fmt.Fprintln(run.App.ErrWriter, terminal.Printable(p.String())) }
}
