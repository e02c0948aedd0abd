package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// savedContext is a context as `ciao context list` shows it.
type savedContext struct {
	Name       string    `json:"name"`
	Current    bool      `json:"current"` // commands use it in this environment
	Controller string    `json:"controller"`
	User       string    `json:"user"`
	Role       string    `json:"role"`
	Tenant     string    `json:"tenant"` // id
	TenantName string    `json:"tenant_name"`
	Expires    time.Time `json:"expires,omitzero"`
	File       string    `json:"file"`
	Problem    string    `json:"problem,omitempty"` // why it cannot be read
}

var contextColumns = terminal.Columns("name, current, controller, user, role, tenant, expires", map[string]func(savedContext) string{
	"current": func(c savedContext) string {
		if c.Current {
			return "*"
		}
		return ""
	},
	"tenant": func(c savedContext) string { return c.TenantName },
})

func (s *session) contexts() *cli.Command {
	return &cli.Command{
		Name:      "context",
		Aliases:   []string{"contexts"},
		Usage:     "List, select and delete saved logins",
		UsageText: "  ciao context list\n  ciao context use staging",
		Subcommands: []*cli.Command{
			s.output.For(&cli.Command{
				Name:      "list",
				Aliases:   []string{"ls"},
				Usage:     "List the contexts; * marks the one that commands use",
				UsageText: "  ciao context list",
				Action:    withContexts(s.listContexts),
			}),
			{
				Name:         "use",
				ArgsUsage:    "CONTEXT",
				Usage:        "Make a context the current one",
				UsageText:    "  ciao context use staging",
				BashComplete: completeContexts,
				Action:       withContexts(s.useContext),
			},
			{
				Name:         "delete",
				Aliases:      []string{"rm"},
				ArgsUsage:    "CONTEXT…",
				Usage:        "Delete contexts and their keys from this machine",
				UsageText:    "  ciao context delete staging",
				BashComplete: completeContexts,
				Action: withContexts(func(run *cli.Context, contexts client.Contexts) error {
					return deleteContexts(run, contexts, unique(run.Args().Slice())...)
				}),
			},
		},
	}
}

func (s *session) logout() *cli.Command {
	return &cli.Command{
		Name:         "logout",
		ArgsUsage:    "[CONTEXT]",
		Usage:        "Delete a context and its key from this machine; by default the current one",
		UsageText:    "  ciao logout",
		Description:  `The certificate stays valid until it expires or an operator runs "ciao revoke certificate".`,
		BashComplete: completeContexts,
		Action: withContexts(func(run *cli.Context, contexts client.Contexts) (err error) {
			if run.Args().Present() {
				return deleteContexts(run, contexts, run.Args().First())
			}
			name := cmp.Or(s.config.Context, s.host.Getenv(client.EnvContext))
			if name == "" {
				if name, err = contexts.Current(); err != nil {
					return err
				}
			}
			if name == "" {
				return terminal.Usage("there is no current context; name one from `ciao context list`")
			}
			return deleteContexts(run, contexts, name)
		}),
	}
}

func withContexts(do func(*cli.Context, client.Contexts) error) cli.ActionFunc {
	return func(run *cli.Context) error {
		contexts, err := client.UserContexts()
		if err != nil {
			return err
		}
		return do(run, contexts)
	}
}

func (s *session) listContexts(run *cli.Context, contexts client.Contexts) error {
	names, err := contexts.Names()
	if err != nil {
		return err
	}
	inUse, _ := s.settings(user) // if it fails, commands use none
	var saved []savedContext
	for _, name := range names {
		one := savedContext{Name: name, Current: name == inUse.Context, File: contexts.File(name)}
		if login, err := contexts.Load(name); err != nil {
			one.Problem = err.Error()
			display.Tell(run.App.ErrWriter, "warning: %s", one.Problem)
		} else {
			one.Controller, one.Role = redact.Text(login.Controller), roleOf(login)
			one.Tenant, one.TenantName = login.Tenant, login.TenantName
			one.User, one.Expires = login.Certificate.Subject.CommonName, login.Certificate.NotAfter
		}
		saved = append(saved, one)
	}
	if current, _ := contexts.Current(); current != "" && inUse.Context == "" {
		s.warnOfVariables(run.App.ErrWriter, current)
	}
	return terminal.List(run.App.Writer, s.output, saved, contextColumns)
}

func roleOf(login client.Login) string {
	if login.Operator() {
		return api.RoleOperator
	}
	if login.NamesUser() {
		return api.RoleUser
	}
	return api.RoleTenant
}

func (s *session) useContext(run *cli.Context, contexts client.Contexts) error {
	name := run.Args().First()
	if err := contexts.Use(run.Context, name); err != nil {
		return err
	}
	display.Tell(run.App.ErrWriter, "Context %q is now the current one.", name)
	s.switchTo(run.App.ErrWriter, name)
	return nil
}

// switchTo follows a change of the current context. A shell uses it whatever the variables say.
func (s *session) switchTo(w io.Writer, name string) {
	if s.shell == nil {
		s.warnOfVariables(w, name)
		return
	}
	s.shell.SwitchContext(name)
}

func deleteContexts(run *cli.Context, contexts client.Contexts, names ...string) error {
	if err := contexts.Delete(run.Context, names...); err != nil {
		return err
	}
	for _, name := range names {
		display.Tell(run.App.ErrWriter, "Context %q was deleted.", name)
	}
	return nil
}

// warnOfVariables warns if the environment keeps commands from using the current context.
func (s *session) warnOfVariables(w io.Writer, current string) {
	for _, variable := range []string{client.EnvController, client.EnvClientCert, client.EnvAdminCert, client.EnvClientCertText, client.EnvAdminCertText, client.EnvAPIKey, client.EnvContext} {
		if value := s.host.Getenv(variable); value != "" && (variable != client.EnvContext || value != current) {
			display.Tell(w, "warning: %s is set and overrides the current context; unset the CIAO_ variables, or use --context %s", variable, current)
			return
		}
	}
	if tenant := s.host.Getenv(client.EnvTenant); tenant != "" {
		display.Tell(w, "warning: %s is set, so commands act for tenant %q; unset it to use the context's", client.EnvTenant, redact.Text(tenant))
	}
}

// contextNames is for completion and hints, which ignore errors.
func contextNames() (names []string) {
	if contexts, err := client.UserContexts(); err == nil {
		names, _ = contexts.Names()
	}
	return names
}

func completeContexts(run *cli.Context) {
	for _, name := range contextNames() {
		if !slices.Contains(run.Args().Slice(), name) {
			fmt.Fprintln(run.App.Writer, name)
		}
	}
}
