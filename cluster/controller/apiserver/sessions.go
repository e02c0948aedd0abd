package apiserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/internal/httplimit"
)

func (s *Server) registerSessions(to audiences) {
	const tag = "sessions"
	logIn := operation("create-session", http.MethodPost, "/sessions", "Log in", tag)
	password := operation("change-password", http.MethodPut, "/caller/password", "Change the caller's password", tag)
	logIn.Errors, password.Errors = []int{http.StatusTooManyRequests}, []int{http.StatusTooManyRequests}
	handle(s, to.anonymous, logIn, s.createSession)
	handle(s, to.anonymous, action("check-invitation", "/invitations/check", "Show whom a valid invitation is for", tag), s.checkInvitation)
	handleEmpty(s, to.everybody, operation("delete-session", http.MethodDelete, "/caller/session", "Log out", tag), s.deleteSession)
	handleEmpty(s, to.everybody, password, s.changePassword)
	s.registerSecondFactors(to)
}

func (s *Server) createSession(ctx context.Context, in *struct{ Body api.CreateSession }) (api.Session, error) {
	login, err := s.logIn(ctx, in.Body)
	if err != nil {
		callOf(ctx).caller = access.Caller{Name: login.User.LoginName, User: login.User.ID} // for the audit log
		if errors.Is(err, user.ErrNoCode) {
			callOf(ctx).reason = "code-required"
		} else if _, wrong := errors.AsType[*user.Challenge](err); wrong && errors.Is(err, user.ErrDenied) {
			callOf(ctx).reason = "wrong-code"
		}
		return api.Session{}, err
	}
	callOf(ctx).caller = login.Caller
	callOf(ctx).noteFlag("recovery-code", login.Recovered)
	return api.Session{Token: login.Token, User: login.Caller.Name, Expires: login.Caller.Expires}, nil
}

func (s *Server) logIn(ctx context.Context, with api.CreateSession) (user.Login, error) {
	switch with {
	case api.CreateSession{}:
	case api.CreateSession{IDToken: with.IDToken}:
		return s.config.Users.LogInWithIDToken(ctx, with.IDToken)
	case api.CreateSession{Name: with.Name, Password: with.Password, Code: with.Code}:
		return s.config.Users.LogIn(ctx, with.Name, with.Password, with.Code, loginOrigin(ctx))
	case api.CreateSession{Challenge: with.Challenge, Code: with.Code}:
		return s.config.Users.AnswerChallenge(ctx, with.Challenge, with.Code, loginOrigin(ctx))
	case api.CreateSession{Invitation: with.Invitation, Password: with.Password, Code: with.Code}:
		return s.config.Users.AcceptInvitation(ctx, with.Invitation, with.Password, with.Code, loginOrigin(ctx))
	}
	return user.Login{}, fmt.Errorf("%w: give a name and a password, an invitation and a password, a challenge and a code, or an ID token", cluster.ErrInvalid)
}

func loginOrigin(ctx context.Context) user.Origin {
	from := originOf(ctx)
	return user.Origin{Peer: httplimit.Network(from.Peer), Client: httplimit.Network(from.Forwarded)}
}

func (s *Server) checkInvitation(ctx context.Context, in *struct{ Body api.CheckInvitation }) (api.Invitation, error) {
	invited, err := s.config.Users.CheckInvitation(ctx, in.Body.Invitation)
	return api.Invitation{User: invited.LoginName, Expires: invited.InvitationExpires, SecondFactor: invited.Factor != nil}, err
}

func (s *Server) deleteSession(ctx context.Context, _ *struct{}) error {
	return s.config.Users.LogOut(ctx, callerOf(ctx))
}

func (s *Server) changePassword(ctx context.Context, in *struct{ Body api.ChangePassword }) error {
	return s.config.Users.ChangePassword(ctx, callerOf(ctx), in.Body.Current, in.Body.Password, loginOrigin(ctx))
}
