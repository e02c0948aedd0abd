package cli

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var users = declare(usersOfAnyTenant(), noun{
	example:     "ann@blue",
	forOwners:   true,
	listUsage:   "List users and their roles (owner)",
	removeUsage: "Delete users; their sessions, API keys and certificates stop working (owner)",
})

// usersOfAnyTenant returns the noun of users, which also finds names such as ann@blue.
func usersOfAnyTenant() nouns.Noun[api.User] {
	n := nouns.Users
	n.Get = func(c *client.Client, ctx context.Context, ref string) (api.User, error) {
		return forUser(c, ref).User(ctx, ref)
	}
	n.Remove = func(c *client.Client, ctx context.Context, ref string) error {
		return forUser(c, ref).DeleteUser(ctx, ref)
	}
	return n
}

// tenantIn returns the tenant of a name such as ann@blue, or "". The domain of an e-mail address
// has a dot, so it is not a tenant.
func tenantIn(ref string) string {
	if _, tenant, _ := strings.Cut(strings.ToLower(ref), "@"); cluster.ValidName(tenant) {
		return tenant
	}
	return ""
}

// forUser selects the tenant in a user's name, if it has one.
func forUser(c *client.Client, ref string) *client.Client {
	return c.ForTenant(cmp.Or(tenantIn(ref), c.ActsFor()))
}

// roleFlag returns --role, which accepts the roles and more.
func roleFlag(role *cluster.Role, usage string, more ...cluster.Role) cli.Flag {
	return &cli.StringFlag{Name: "role", Usage: usage, Destination: (*string)(role), Action: func(_ *cli.Context, value string) error {
		known := lists.Map(append(cluster.Roles(), more...), func(r cluster.Role) string { return string(r) })
		if !slices.Contains(known, value) {
			return terminal.Usage("--role: %q is not a role; use one of %s", value, strings.Join(known, ", "))
		}
		return nil
	}}
}

// granting returns the action of a command that grants a role. The roles operator and metrics
// belong to no tenant, so they take the operator's certificate and ignore the default tenant.
func (s *session) granting(role *cluster.Role, do action) cli.ActionFunc {
	return func(run *cli.Context) error {
		if *role != cluster.RoleOperator && *role != cluster.RoleMetrics {
			return s.owner(do)(run)
		}
		return s.operator(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			return do(ctx, c.ForTenant(s.config.Tenant), args, streams)
		})(run)
	}
}

func (s *session) createUser() *cli.Command {
	var role cluster.Role
	return s.output.For(&cli.Command{
		Name:      "user",
		Aliases:   []string{"users"},
		ArgsUsage: "NAME[@TENANT]",
		Usage:     "Invite a user to the web UI (owner)",
		UsageText: `  ciao create user ann@blue --role member
  ciao create user root --role operator
  ciao create user bob --admin           # of the cluster, for roles in several tenants`,
		Description: `Send the invitation link to the user over a secure channel. It is shown only once, works once,
and lasts three days. Without @TENANT, the user belongs to the selected tenant, if there is one.`,
		Flags: []cli.Flag{roleFlag(&role, "`ROLE`: viewer, member (default in a tenant), owner or operator")},
		Action: s.granting(&role, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			created, err := forUser(c, args[0]).CreateUser(ctx, api.CreateUser{Name: args[0], Role: role})
			if err != nil {
				return err
			}
			return s.showInvitation(streams, created)
		}),
	})
}

func (s *session) updateUser() *cli.Command {
	var role cluster.Role
	var invite, reset bool
	update := s.granting(&role, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
		c = forUser(c, args[0])
		if invite {
			invited, err := c.InviteUser(ctx, args[0])
			if err != nil {
				return users.hint(ctx, c, args[0], err)
			}
			return s.showInvitation(streams, invited)
		}
		var changed api.User
		var err error
		if reset {
			changed, err = c.ResetSecondFactor(ctx, args[0])
		} else {
			changed, err = c.UpdateUser(ctx, args[0], api.UpdateUser{Role: role})
		}
		if err != nil {
			return users.hint(ctx, c, args[0], err)
		}
		return terminal.Show(streams.Out, s.output, changed, detailsOf(nouns.Users))
	})
	return s.output.For(&cli.Command{
		Name:      "user",
		Aliases:   []string{"users"},
		ArgsUsage: "USER",
		Usage:     "Change a user's role, or reset the password or the second factor (owner)",
		UsageText: `  ciao update user ann@blue --role owner
  ciao update user bob --role viewer --tenant blue     # a user of the cluster
  ciao update user ann@blue --invite`,
		Flags: []cli.Flag{
			roleFlag(&role, "the new `ROLE`: viewer, member, owner, operator or none", api.RoleNone),
			&cli.BoolFlag{Name: "invite", Destination: &invite, Usage: "end the password and all sessions, and print a new invitation"},
			&cli.BoolFlag{Name: "reset-second-factor", Destination: &reset, Usage: "remove the second factor, and end all sessions; the password stays"},
		},
		BashComplete: s.complete(users),
		Action: func(run *cli.Context) error {
			if reset == (invite || role != "") || invite && role != "" {
				return terminal.Usage("specify either --role ROLE, --invite or --reset-second-factor")
			}
			return update(run)
		},
	})
}

var invitationColumns = terminal.Columns("name, role, invitation, expires", map[string]func(api.User) string{
	"role":    nouns.Users.Values["role"],
	"expires": func(u api.User) string { return terminal.Text(u.InvitationExpires) },
	"invitation": func(u api.User) string {
		if u.InvitationURL == "" {
			return "WEB-URL" + api.InvitationPath + u.Invitation
		}
		return u.InvitationURL
	},
})

func (s *session) showInvitation(streams terminal.Streams, invited api.User) error {
	if invited.InvitationURL == "" {
		tellOfWebURL(streams.Err)
	}
	return terminal.Show(streams.Out, s.output, invited, invitationColumns)
}

func tellOfWebURL(w io.Writer) {
	display.Tell(w, "note: the cluster file has no web.url, so replace WEB-URL with the address of the web UI.")
	display.Tell(w, "If there is none yet, an operator sets web.listen and web.url, and starts `ciao run web`.")
}

var callerColumns = terminal.Columns("name, role, credential, expires, cluster", map[string]func(api.Caller) string{
	"role":       func(c api.Caller) string { return nouns.Roles(c.Operator, c.Roles) },
	"credential": func(c api.Caller) string { return string(c.By) },
})

func (s *session) whoami() *cli.Command {
	return s.output.For(&cli.Command{
		Name:      "whoami",
		Usage:     "Show your name and roles, as the cluster sees them",
		UsageText: "  ciao whoami",
		Action: shown(s, user, callerColumns, func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) (api.Caller, error) {
			return c.Caller(ctx)
		}),
	})
}
