package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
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

// maxConnections bounds the clients that a shell keeps.
const maxConnections = 8

// connections keeps a client for each credential between the lines of a shell.
type connections map[credential]*client.Client

// credential identifies a connection. It changes when a login file is replaced.
type credential struct {
	config client.Config
	files  string
}

func credentialOf(config client.Config) credential {
	config.Tenant, config.Operator = "", false
	c := credential{config: config}
	for _, name := range []string{config.Certificate, config.CA} {
		if info, err := os.Stat(name); err == nil {
			c.files += fmt.Sprintln(info.Size(), info.ModTime())
		}
	}
	return c
}

// borrow returns a client that the caller may close without closing its connection.
func (c *connections) borrow(config client.Config) (*client.Client, error) {
	key := credentialOf(config)
	if (*c)[key] == nil {
		opened, err := client.New(config)
		if err != nil {
			return nil, err
		}
		if len(*c) == 0 || len(*c) == maxConnections {
			c.close()
		}
		(*c)[key] = opened
	}
	return (*c)[key].Borrow().ForTenant(config.Tenant), nil
}

func (c *connections) close() {
	for _, open := range *c {
		open.Close()
	}
	*c = connections{}
}

// closeAfter drops the connections after an error that a dead one would cause.
func (c *connections) closeAfter(err error) {
	if errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout) || errors.Is(err, context.Canceled) {
		c.close()
	}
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
	if settings := fmt.Sprint(credentialOf(config), config.Tenant, err); settings != p.asked || p.shown == "" && p.retry {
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
