//go:build linux && !clientonly

package hostcli

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/edge"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var memberColumns = terminal.Columns("address, free cpus, free memory, disk used, cpu class, seen, id", map[string]func(edgeapi.Member) string{
	"free cpus":   func(m edgeapi.Member) string { return m.Free.CPU.String() },
	"free memory": func(m edgeapi.Member) string { return fmt.Sprint(m.Free.MemoryMiB, " MiB") },
	"disk used":   func(m edgeapi.Member) string { return describeDisk(m.Disk) },
	"seen": func(m edgeapi.Member) string {
		seen := time.Duration(m.Age).Round(time.Second).String() + " ago"
		switch {
		case m.Self:
			seen = "self"
		case m.Silent && m.Age == 0:
			return "silent"
		case m.Silent:
			return seen + ", silent"
		}
		if m.Unreachable {
			seen += ", unreachable"
		}
		return seen
	},
})

func describeDisk(d *edgeapi.Disk) string {
	if d == nil {
		return ""
	}
	text := fmt.Sprintf("%d of %d MiB", d.UsedMiB, d.OfferMiB)
	if d.Full {
		text += ", full"
	}
	return text
}

func (e *edgeCommands) members() *cli.Command {
	return e.output.For(&cli.Command{
		Name:        "members",
		Usage:       "List this member and those that it knows",
		UsageText:   "  sudo ciao edge members",
		Description: "A member knows at most 64 others, and the hosts of its containers. It calls each, and\nmarks those that do not answer as silent.",
		Action: e.connected(func(run *cli.Context, daemon *edge.Client) error {
			members, err := daemon.ProbeMembers(run.Context)
			if err != nil {
				return err
			}
			return terminal.List(run.App.Writer, *e.output, members, memberColumns)
		}),
	})
}

// edgeToken is the result of create and token.
type edgeToken struct {
	Token   string     `json:"token"`
	Address netip.Addr `json:"address"` // of this member
	Expires time.Time  `json:"expires"`
}

func (t edgeToken) command() string {
	return fmt.Sprintf("sudo ciao edge join %s %s", t.Address, t.Token)
}

var edgeTokenColumns = terminal.Columns("join with, expires", map[string]func(edgeToken) string{"join with": edgeToken.command})

func (e *edgeCommands) newToken(run *cli.Context, address netip.Addr, lifetime time.Duration) (edgeToken, error) {
	daemon, err := e.machine.Edge()
	if err != nil {
		return edgeToken{}, err
	}
	expires := time.Now().Add(lifetime).UTC().Truncate(time.Second)
	token, err := daemon.Token(run.Context, lifetime)
	return edgeToken{Token: token, Address: address, Expires: expires}, err
}

func (e *edgeCommands) token() *cli.Command {
	var validFor time.Duration
	return e.output.For(&cli.Command{
		Name:        "token",
		Usage:       "Create a token with which machines join at any member",
		UsageText:   "  sudo ciao edge token --valid-for 1h",
		Description: "Keep the token secret: it cannot be revoked, and nobody can expel a machine that has joined.",
		Flags:       []cli.Flag{&cli.DurationFlag{Name: "valid-for", Value: edge.DefaultTokenLife, Destination: &validFor, Usage: "let machines join for this `TIME`"}},
		Action: e.connected(func(run *cli.Context, daemon *edge.Client) error {
			if validFor <= 0 {
				return terminal.Usage("--valid-for is %s; it must be a time such as 1h", validFor)
			}
			members, err := daemon.Members(run.Context)
			if err != nil {
				return err
			}
			token, err := e.newToken(run, members[0].Address, validFor)
			if err != nil {
				return err
			}
			return terminal.Show(run.App.Writer, *e.output, token, edgeTokenColumns)
		}),
	})
}
