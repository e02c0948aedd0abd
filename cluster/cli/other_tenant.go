package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/lists"
)

// spareOperator returns the settings with the operator's certificate, if the environment has one
// besides the user's.
func (s *session) spareOperator() (client.Config, bool) {
	own, ownErr := s.settings(user)
	other, err := s.settings(operator)
	return other, ownErr == nil && err == nil && other.APIKey == "" && (other.Certificate != own.Certificate || other.CertificateText != own.CertificateText)
}

// owner returns the action of a command that manages a tenant's users, keys or audit log. It takes
// the operator's certificate for a tenant in which the user has no role.
func (s *session) owner(do action) cli.ActionFunc {
	return func(run *cli.Context) error {
		return s.as(s.namesOtherTenant(run.Context, run.Args().Slice()), do)(run)
	}
}

func (s *session) namesOtherTenant(ctx context.Context, args []string) bool {
	config, found := s.spareOperator()
	named := []string{config.Tenant}
	if len(args) > 0 {
		named = lists.Map(args, func(arg string) string { return cmp.Or(tenantIn(arg), config.Tenant) })
	}
	// For an operator, a name without a tenant would mean another user or key.
	if !found || slices.Contains(named, "") {
		return false
	}
	c, err := s.client(user)
	if err != nil {
		return false // the command reports it
	}
	defer c.Close()
	caller, err := c.Caller(ctx)
	return err == nil && !caller.Operator && slices.ContainsFunc(named, func(tenant string) bool {
		return !slices.ContainsFunc(caller.Roles, func(m api.Membership) bool { return m.Tenant == tenant || m.TenantName == tenant })
	})
}

// suggestAdmin adds the remedy to the error for a tenant or repository that the user cannot see.
func (s *session) suggestAdmin(err error) error {
	problem, ok := errors.AsType[*api.Problem](err)
	if !ok || !errors.Is(err, cluster.ErrNotFound) {
		return err
	}
	switch _, found := s.spareOperator(); {
	case found && problem.Kind == "tenant":
		return fmt.Errorf("%w (your user's certificate sees only its own tenants; add --admin to use the operator's)", err)
	case (found || s.config.Admin) && problem.Kind == "repository":
		return fmt.Errorf("%w (the cluster's repository needs --admin, without --tenant or %s)", err, client.EnvTenant)
	}
	return err
}
