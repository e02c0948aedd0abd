package apiserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/internal/access"
)

// scopeFinder returns the scope of a request that names a tenant, or none, if the caller may call
// the request's operation in it.
type scopeFinder func(ctx context.Context, tenant string) (scope string, err error)

// scopeOf is the scope in which a request may use the controller. It panics for a request without
// one, because an empty scope would be the operator's.
func scopeOf(ctx context.Context) string {
	c := callOf(ctx)
	if !c.scoped {
		panic("apiserver: operation " + c.operation.OperationID + " has no scope")
	}
	return c.scope
}

// scope is the scopeFinder that returns the named tenant, or else the caller's only one, or all
// tenants for an operator.
func (s *Server) scope(ctx context.Context, tenant string) (string, error) {
	c := callOf(ctx)
	scope, err := s.resolve(ctx, c, tenant)
	if err != nil {
		return "", err
	}
	if !c.scoped {
		c.scope, c.scoped = scope, true
	}
	return scope, c.caller.Check(c.operation.OperationID, scope)
}

// resolve treats a tenant in which the caller has no role as one that does not exist.
func (s *Server) resolve(ctx context.Context, c *call, tenant string) (string, error) {
	who := c.caller
	switch {
	case who.Operator && tenant == "":
		return usecase.Operator, nil
	case who.Operator:
		found, err := s.config.Controller.Tenant(ctx, usecase.Operator, tenant)
		return found.ID, err
	case len(who.Roles) == 0:
		level, _ := access.Least(c.operation.OperationID)
		return "", who.Lacks(level, "")
	case tenant == "" && len(who.Roles) == 1:
		return who.Tenants()[0], nil
	case tenant == "":
		subject := "you have roles in"
		if who.User == "" {
			subject = "your certificate is for"
		}
		return "", needsTenant(fmt.Sprintf("%s %d tenants: choose one", subject, len(who.Roles)))
	case who.Roles[tenant] != "":
		return tenant, nil
	}
	found, err := s.config.Controller.Tenant(ctx, usecase.Operator, tenant)
	if who.Roles[found.ID] != "" {
		return found.ID, nil
	}
	if err != nil && !errors.Is(err, cluster.ErrNotFound) {
		return "", err
	}
	if who.By == cluster.BySession && who.NeedsFactorIn(found.ID) { // the user has a role in it
		return "", access.ErrNeedsFactor
	}
	return "", cluster.NotFound("tenant", tenant)
}

func needsTenant(demand string) error {
	err := fmt.Errorf("%w: %s with --tenant, CIAO_TENANT_ID or the query parameter tenant", cluster.ErrInvalid, demand)
	return cluster.WithCause(err, cluster.CauseNoTenant)
}

// oneTenant is the scopeFinder for requests that need exactly one tenant.
func (s *Server) oneTenant(ctx context.Context, tenant string) (string, error) {
	scope, err := s.scope(ctx, tenant)
	if err == nil && scope == usecase.Operator {
		return "", needsTenant("an operator must say for which tenant,")
	}
	return scope, err
}

// wholeCluster is the scopeFinder of operations that are about no tenant.
func wholeCluster(ctx context.Context, _ string) (string, error) {
	c := callOf(ctx)
	if err := c.caller.Check(c.operation.OperationID, usecase.Operator); err != nil {
		return "", err
	}
	c.scope, c.scoped = usecase.Operator, true
	return c.scope, nil
}

// operator refuses callers that are not operators.
func operator(ctx context.Context) error {
	if who := callerOf(ctx); !who.Operator {
		return who.Lacks(access.Operator, "")
	}
	return nil
}
