package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/connpool"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// inherit fills in what the flags of a line leave open from the shell's selection. The shell's
// flags rank as variables do in [client.Lookup].
func inherit(line, shell client.Selection, adminGiven bool) client.Selection {
	if line.Context != "" && line.Context != shell.Context {
		return line // the shell's flags belong to another cluster
	}
	if line.Controller == "" && line.Certificate == "" {
		line.Context = shell.Context
	}
	if !adminGiven {
		line.Admin, line.Tenant = shell.Admin, cmp.Or(line.Tenant, shell.Tenant)
	}
	line.Controller = cmp.Or(line.Controller, shell.Controller)
	line.Certificate = cmp.Or(line.Certificate, shell.Certificate)
	line.CA = cmp.Or(line.CA, shell.CA)
	return line
}

// prompt shows who the user is. It asks the controller only when that may have changed.
type prompt struct {
	asked string // the settings that shown belongs to
	shown string // empty if the controller has not answered
	retry bool   // a command has succeeded, so the controller may answer now
}

func (p *prompt) text(ctx context.Context, sh *shell) string {
	s := &session{host: sh.host, shell: sh, config: sh.selection}
	config, err := s.settings(user)
	if settings := fmt.Sprint(connpool.CredentialOf(config), config.Tenant, err); settings != p.asked || p.shown == "" && p.retry {
		first := settings != p.asked
		p.asked, p.retry = settings, false
		if p.shown, err = s.identity(ctx); err != nil && first {
			terminal.Report(sh.streams.Err, "warning", err)
		}
	}
	return terminal.Printable(cmp.Or(p.shown, "ciao (not connected)")) + "> "
}

// identity returns USER@CLUSTER/TENANT, with a mark for operators.
func (s *session) identity(ctx context.Context) (string, error) {
	c, err := s.client(user)
	if err != nil {
		return "", err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	caller, err := c.Caller(ctx)
	if problem, ok := errors.AsType[*api.Problem](err); ok && problem.Kind == "" && errors.Is(err, cluster.ErrNotFound) {
		return c.Address(), nil // older controllers do not have this route
	}
	if err != nil {
		return "", err
	}
	who := caller.Name + "@" + cmp.Or(caller.Cluster, c.Address())
	if c.ActsFor() != "" {
		tenant, err := c.ForTenant("").Tenant(ctx, c.ActsFor())
		if err != nil {
			return "", s.suggestAdmin(err)
		}
		who += "/" + tenant.Name
	} else if len(caller.Roles) == 1 {
		who += "/" + caller.Roles[0].TenantName
	}
	if caller.Operator {
		who += " (operator)"
	}
	return who, nil
}
