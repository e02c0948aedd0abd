package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/loginfile"
	"github.com/ciaocloud/ciao/internal/redact"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) login() *cli.Command {
	var name string
	var replace bool
	return &cli.Command{
		Name:      "login",
		ArgsUsage: "FILE",
		Usage:     "Check a login file with its cluster, and save it as the current context",
		UsageText: `  ciao login ann.pem
  ciao login ann.pem --name staging
  ciao login - < ann.pem`,
		Description: `An operator makes FILE with "ciao create certificate"; - reads it from standard input.
--controller and --ca-cert override what the file says. --tenant sets the default tenant.`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "name", Destination: &name, Usage: "`NAME` of the context (default the cluster's name)"},
			&cli.BoolFlag{Name: "replace", Destination: &replace, Usage: "overwrite a context of another user or cluster"},
		},
		Action: func(run *cli.Context) error {
			contexts, err := client.UserContexts()
			if err != nil {
				return err
			}
			login, origin, err := s.readLogin(run.Context, run.Args().First(), run.App.Reader)
			if err != nil {
				return err
			}
			name = cmp.Or(name, s.config.Context, login.Cluster, "default")
			if err := client.CheckContextName(name); err != nil {
				return fmt.Errorf("%w (--name)", err)
			}
			if err := checkLogin(run.Context, &login, origin, s.config.Tenant); err != nil {
				return err
			}
			existed, err := contexts.Save(run.Context, name, login, replace)
			if err != nil {
				return err
			}
			tellOfLogin(run.App.ErrWriter, name, login, existed)
			s.switchTo(run.App.ErrWriter, name)
			return nil
		},
	}
}

// readLogin reads a login file and applies the flags to it. Variables do not count here, because
// they may belong to another cluster. origin names the file for messages.
func (s *session) readLogin(ctx context.Context, file string, stdin io.Reader) (login client.Login, origin string, err error) {
	origin = file
	if file == "-" {
		origin = "the login file"
	}
	login, err = terminal.Interruptible(ctx, func() (client.Login, error) {
		if file == "-" {
			return client.ReadLogin("standard input", stdin)
		}
		return client.LoadLogin(file)
	})
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w; give the login file that an operator made with `ciao create certificate`", err)
	}
	if err != nil {
		return login, origin, err
	}
	if s.config.Controller != "" {
		login.Controller, login.Learned = s.config.Controller, ""
	}
	if login.Controller == "" {
		return login, origin, terminal.Usage("%s has no controller address; add --controller HOST and --ca-cert ca.pem, or ask an operator for a new file", origin)
	}
	if s.config.CA != "" {
		login.CAs, err = loginfile.ReadCertificates(s.config.CA)
	}
	return login, origin, err
}

// checkLogin calls the cluster with a login, and fills in its default tenant.
func checkLogin(ctx context.Context, login *client.Login, origin, tenant string) error {
	tenant = cmp.Or(tenant, login.Tenant)
	login.Tenant, login.TenantName = "", ""
	c, err := login.Client(origin)
	if err != nil {
		return err
	}
	defer c.Close()
	allowed, err := c.Tenants(ctx)
	login.Learn(c, c.Address())
	switch {
	case err != nil:
		return err
	case tenant != "":
		found, err := c.Tenant(ctx, tenant)
		login.Tenant, login.TenantName = found.ID, found.Name
		return tenants.hint(ctx, c, tenant, err)
	case login.Operator():
	case login.NamesUser():
		// Any tenant's owner can give a user of the cluster a role. A saved default keeps that from
		// changing which tenant the user's commands act on.
		who, err := c.Caller(ctx)
		if len(who.Roles) == 1 {
			login.Tenant, login.TenantName = who.Roles[0].Tenant, who.Roles[0].TenantName
		}
		return err
	case len(allowed) == 0:
		return fmt.Errorf("%w: the tenant of this certificate was deleted; ask an operator for a new login file", cluster.ErrPermission)
	case len(allowed) == 1:
		login.Tenant, login.TenantName = allowed[0].ID, allowed[0].Name
	}
	return nil
}

func tellOfLogin(w io.Writer, name string, login client.Login, existed bool) {
	who := []string{roleOf(login)}
	if login.TenantName != "" {
		who = append(who, login.TenantName)
	}
	separator, verb := " ", "saved"
	if login.Operator() || login.NamesUser() {
		separator = ", acting for "
	}
	if existed {
		verb = "replaced"
	}
	display.Tell(w, "Logged in to %s as %s (%s) until %s.", redact.Text(login.Controller), login.Certificate.Subject.CommonName,
		strings.Join(who, separator), login.Certificate.NotAfter.Local().Format(time.DateOnly))
	display.Tell(w, "Context %q was %s and is now the current one.", name, verb)
}
