package apiserver

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apps/plan"
	"github.com/ciaocloud/ciao/cluster/controller/net/securitygroup"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	policy "github.com/ciaocloud/ciao/cluster/network/securitygroup"
)

const maxMemberNames = 100

type putSecurityGroup struct {
	ForTenant
	Named
	Matching
	IfNoneMatch string `header:"If-None-Match" enum:"*" doc:"* refuses the request if the security group exists"`
	Body        api.PutSecurityGroup
}

type ofMember struct {
	ForTenant
	Named
	Instance string `path:"instance" maxLength:"253" doc:"id or name"`
}

type ofConnection struct {
	ForTenant
	From     string `query:"from" maxLength:"253" doc:"an instance, a service or an IP address"`
	To       string `query:"to" maxLength:"253" doc:"the same"`
	Protocol string `query:"protocol" maxLength:"16" doc:"tcp, udp or icmp; the default is tcp"`
	Port     string `query:"port" maxLength:"16" doc:"for tcp and udp"`
}

func (s *Server) registerSecurityGroups(to audiences) {
	const tag, one, member = "security-groups", "/security-groups/{ref}", "/security-groups/{ref}/members/{instance}"
	handle(s, to.tenants, operation("list-security-groups", http.MethodGet, "/security-groups", "List the tenant's security groups", tag),
		listing(rowsOf(s, state.SecurityGroups), s.securityGroupOf))
	handleThing(s, to.tenants, operation("get-security-group", http.MethodGet, one, "Show one security group", tag), findingRow(s, state.SecurityGroups), s.withMemberNames)
	watchAs(s, api.ChangeSecurityGroup, s.securityGroupOf)
	handle(s, to.oneTenant, operation("put-security-group", http.MethodPut, one, "Create a security group, or replace its rules", tag), s.putSecurityGroup)
	handleEmpty(s, to.tenants, operation("delete-security-group", http.MethodDelete, one, "Delete a security group that nothing uses", tag),
		deleting(s.config.Controller.DeleteSecurityGroup))
	handle(s, to.tenants, operation("attach-security-group", http.MethodPut, member, "Add an instance to a security group", tag),
		s.settingMember(true))
	handle(s, to.tenants, operation("detach-security-group", http.MethodDelete, member, "Remove an instance from a security group", tag),
		s.settingMember(false))
	handle(s, to.oneTenant, operation("explain-connection", http.MethodGet, "/connection-explanation", "Explain whether security groups allow a connection", tag),
		s.explainConnection)
}

func (s *Server) putSecurityGroup(ctx context.Context, in *putSecurityGroup) (api.Applied, error) {
	only := plan.Precondition{Match: in.match(), New: in.IfNoneMatch != ""}
	change, warnings, err := s.planner().PutSecurityGroup(ctx, wantedSecurityGroup(scopeOf(ctx), in.Ref, in.Body), only)
	applied := securityGroupApplied(change)
	applied.Notes = warnings
	return applied, err
}

func (s *Server) settingMember(member bool) func(context.Context, *ofMember) (api.Instance, error) {
	return func(ctx context.Context, in *ofMember) (api.Instance, error) {
		if plain(in.Instance) {
			callOf(ctx).options = in.Instance // the object of the audit record is the group
		}
		changed, err := s.config.Controller.SetSecurityGroupMember(ctx, scopeOf(ctx), in.Ref, in.Instance, member)
		if err != nil {
			return api.Instance{}, err
		}
		return s.instanceOf(changed), nil
	}
}

func (s *Server) explainConnection(ctx context.Context, in *ofConnection) (api.ConnectionExplanation, error) {
	var answers []securitygroup.Answer
	var refusal error
	err := s.config.Controller.Read(ctx, func(r store.Reader) {
		answers, refusal = securitygroup.Explain(r, scopeOf(ctx), securitygroup.Question{From: in.From, To: in.To, Protocol: cluster.Protocol(in.Protocol), Port: in.Port})
	})
	return api.ConnectionExplanation{
		Allowed: !slices.ContainsFunc(answers, func(a securitygroup.Answer) bool { return !a.Allowed }),
		Pairs: each(answers, func(a securitygroup.Answer) api.ConnectionVerdict {
			return api.ConnectionVerdict{From: a.From, To: a.To, Allowed: a.Allowed, Reason: a.Reason, Outbound: verdictOf(a.Outbound), Inbound: verdictOf(a.Inbound)}
		}),
	}, cmp.Or(err, refusal)
}

func verdictOf(v policy.Verdict) api.DirectionVerdict {
	shown := api.DirectionVerdict{Allowed: v.Allowed(), Restricting: v.Restricting, Group: v.Group}
	if v.Group != "" {
		shown.Rule = &v.Rule
	}
	return shown
}

func wantedSecurityGroup(tenant, name string, request api.PutSecurityGroup) cluster.SecurityGroup {
	return cluster.SecurityGroup{Name: name, Tenant: tenant, Project: request.Project, Inbound: request.Inbound, Outbound: request.Outbound}
}

func securityGroupApplied(change securitygroup.Change) api.Applied {
	return appliedOf(plan.Change{Created: change.Created(), Fields: change.Fields})
}

// addSecurityGroups adds the steps and warnings about security groups to a plan.
func addSecurityGroups(shown *api.Plan, found plan.Plan) {
	for _, step := range found.SecurityGroups {
		put := stepOf(step, step.SecurityGroup.New.Project, securityGroupApplied(step.SecurityGroup))
		put.Rules = step.SecurityGroup.Rules()
		shown.SecurityGroups = append(shown.SecurityGroups, put)
	}
	for _, step := range found.PrunedSecurityGroups {
		shown.PruneSecurityGroups = append(shown.PruneSecurityGroups, stepOf(step, step.Project, api.Applied{Result: api.PlanDeleted, Fields: []string{}}))
	}
	shown.Warnings = append(shown.Warnings, found.Warnings...)
}

func (s *Server) securityGroupOf(g cluster.SecurityGroup) api.SecurityGroup {
	return api.SecurityGroup{
		ID:               g.ID,
		Name:             g.Name,
		Tenant:           g.Tenant,
		PutSecurityGroup: api.PutSecurityGroup{Project: g.Project, Inbound: g.Inbound, Outbound: g.Outbound},
		Members:          securitygroup.CountMembers(s.config.Controller.View(), g),
		Created:          g.Created,
		Changed:          g.Changed,
	}
}

func (s *Server) withMemberNames(g cluster.SecurityGroup) api.SecurityGroup {
	shown := s.securityGroupOf(g)
	shown.MemberNames = securitygroup.MemberNames(s.config.Controller.View(), g, maxMemberNames)
	return shown
}
