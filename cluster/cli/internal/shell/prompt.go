package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/connpool"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// prompt shows who the user is. It asks the controller only when that may have changed.
type prompt struct {
	asked string // the settings that shown belongs to
	shown string // empty if the controller has not answered
	retry bool   // a command has succeeded, so the controller may answer now
}

func (p *prompt) text(ctx context.Context, sh *Shell) string {
	config, err := sh.program.Settings(sh.selection)
	if settings := fmt.Sprint(connpool.CredentialOf(config), config.Tenant, err); settings != p.asked || p.shown == "" && p.retry {
		first := settings != p.asked
		p.asked, p.shown, p.retry = settings, "", false
		err = sh.program.WithClient(sh.selection, func(c *client.Client) (err error) {
			p.shown, err = identity(ctx, c)
			return err
		})
		if err != nil && first {
			terminal.Report(sh.streams.Err, "warning", err)
		}
	}
	return terminal.Printable(cmp.Or(p.shown, "ciao (not connected)")) + "> "
}

// identity returns USER@CLUSTER/TENANT, with a mark for operators.
func identity(ctx context.Context, c *client.Client) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, nouns.NamesTimeout)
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
			return "", err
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
