package apiserver

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
)

type withProof struct{ Body api.FactorProof }

func (in *withProof) proof(ctx context.Context) user.Proof {
	return user.Proof{Password: in.Body.Password, Code: in.Body.Code, From: loginOrigin(ctx)}
}

func (s *Server) registerSecondFactors(to audiences) {
	const tag, own = "users", "/caller/second-factor"
	throttled := func(op huma.Operation) huma.Operation {
		op.Errors = []int{http.StatusTooManyRequests}
		return op
	}
	handle(s, to.everybody, throttled(action("start-enrolment", own+"/enrolments", "Create a TOTP key for the caller", tag)), s.startEnrolment)
	handle(s, to.everybody, action("enable-second-factor", own, "Activate that key, and create recovery codes", tag), s.enableSecondFactor)
	handle(s, to.everybody, throttled(action("renew-recovery-codes", own+"/recovery-codes", "Replace the caller's recovery codes", tag)), s.renewRecoveryCodes)
	handleEmpty(s, to.everybody, throttled(action("disable-second-factor", own+"/disable", "Remove the caller's second factor", tag)), s.disableSecondFactor)
	handle(s, to.tenants, action("reset-second-factor", "/users/{ref}/second-factor/reset", "Remove a user's second factor and sessions", tag), s.resetSecondFactor)
}

func (s *Server) startEnrolment(ctx context.Context, in *withProof) (api.Enrolment, error) {
	enrolment, err := s.config.Users.StartEnrolment(ctx, callerOf(ctx), in.proof(ctx))
	return api.Enrolment(enrolment), err
}

func (s *Server) enableSecondFactor(ctx context.Context, in *struct{ Body api.EnableSecondFactor }) (api.RecoveryCodes, error) {
	codes, err := s.config.Users.EnableFactor(ctx, callerOf(ctx), in.Body.Enrolment, in.Body.Code)
	return api.RecoveryCodes{Codes: codes}, err
}

func (s *Server) renewRecoveryCodes(ctx context.Context, in *withProof) (api.RecoveryCodes, error) {
	codes, err := s.config.Users.RenewRecoveryCodes(ctx, callerOf(ctx), in.proof(ctx))
	return api.RecoveryCodes{Codes: codes}, err
}

func (s *Server) disableSecondFactor(ctx context.Context, in *withProof) error {
	return s.config.Users.DisableFactor(ctx, callerOf(ctx), in.proof(ctx))
}

func (s *Server) resetSecondFactor(ctx context.Context, in *ofTenant) (api.User, error) {
	reset, err := s.config.Users.ResetFactor(ctx, callerOf(ctx), scopeOf(ctx), in.Ref)
	return s.userOf(reset), err
}
