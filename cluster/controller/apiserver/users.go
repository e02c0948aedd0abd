package apiserver

import (
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type updateUser struct {
	ForTenant
	Named
	Body api.UpdateUser
}

func (s *Server) registerUsers(to audiences) {
	const tag = "users"
	handle(s, to.tenants, operation("create-user", http.MethodPost, "/users", "Invite a user", tag), s.createUser)
	handle(s, to.tenants, operation("list-users", http.MethodGet, "/users", "List the users that belong to the tenant or have a role in it", tag), s.listUsers)
	handle(s, to.tenants, operation("get-user", http.MethodGet, "/users/{ref}", "Show one user", tag), s.getUser)
	handle(s, to.tenants, operation("update-user", http.MethodPatch, "/users/{ref}", "Set a user's role", tag), s.updateUser)
	handle(s, to.tenants, action("invite-user", "/users/{ref}/invitation", "Replace a user's password and sessions with a new invitation", tag), s.inviteUser)
	handleEmpty(s, to.tenants, operation("delete-user", http.MethodDelete, "/users/{ref}", "Delete one user", tag), s.deleteUser)
	watchAs(s, api.ChangeUser, func(row state.User) api.User { return s.userOf(s.config.Users.Describe(row)) })
}

func (s *Server) createUser(ctx context.Context, in *creation[api.CreateUser]) (api.User, error) {
	created, err := s.config.Users.Create(ctx, callerOf(ctx), scopeOf(ctx), in.Body.Name, in.Body.Role)
	return s.userOf(created), err
}

func (s *Server) listUsers(ctx context.Context, in *pageOfTenant) (api.List[api.User], error) {
	all, err := s.config.Users.Users(ctx, callerOf(ctx), scopeOf(ctx))
	page, next := usecase.Paged(all, usecase.Page(in.Page), func(u user.User) string { return u.ID })
	return api.List[api.User]{Items: each(page, s.userOf), Next: next}, err
}

func (s *Server) getUser(ctx context.Context, in *ofTenant) (api.User, error) {
	found, err := s.config.Users.User(ctx, callerOf(ctx), scopeOf(ctx), in.Ref)
	return s.userOf(found), err
}

func (s *Server) updateUser(ctx context.Context, in *updateUser) (api.User, error) {
	role := in.Body.Role
	if role == api.RoleNone {
		role = ""
	}
	changed, err := s.config.Users.SetRole(ctx, callerOf(ctx), scopeOf(ctx), in.Ref, role)
	return s.userOf(changed), err
}

func (s *Server) inviteUser(ctx context.Context, in *ofTenant) (api.User, error) {
	invited, err := s.config.Users.Invite(ctx, callerOf(ctx), scopeOf(ctx), in.Ref)
	return s.userOf(invited), err
}

func (s *Server) deleteUser(ctx context.Context, in *ofTenant) error {
	return s.config.Users.Delete(ctx, callerOf(ctx), scopeOf(ctx), in.Ref)
}

func (s *Server) userOf(u user.User) api.User {
	shown := api.User{
		ID:                u.ID,
		Name:              u.LoginName,
		Tenant:            u.Tenant,
		Operator:          u.Operator,
		Roles:             each(u.Memberships, func(m user.Membership) api.Membership { return api.Membership(m) }),
		State:             api.UserActive,
		Seen:              u.Seen,
		Created:           u.Created,
		InvitationExpires: u.InvitationExpires,
		Invitation:        u.Token,
	}
	switch {
	case u.Password != "":
		shown.Login = api.LoginPassword
	case u.Subject != "":
		shown.Login = api.LoginOIDC
	default:
		shown.State = api.UserInvited
	}
	switch {
	case u.FactorHidden, s.config.Users.UsesOIDC():
	case u.Factor != nil:
		shown.SecondFactor = api.FactorOn
	default:
		shown.SecondFactor = api.FactorOff
	}
	if site := s.config.Users.WebURL(); site != "" && u.Token != "" {
		shown.InvitationURL = site + api.InvitationPath + u.Token
	}
	return shown
}
