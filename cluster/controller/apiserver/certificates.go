package apiserver

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

func (s *Server) registerCertificates(to audiences) {
	const tag = "certificates"
	handle(s, to.operators, operation("create-certificate", http.MethodPost, "/certificates", "Issue a user's certificate (operator)", tag), s.createCertificate)
	handle(s, to.operators, operation("list-certificates", http.MethodGet, "/certificates", "List users' certificates (operator)", tag), s.listCertificates)
	handle(s, to.operators, operation("get-certificate", http.MethodGet, "/certificates/{ref}", "Show a user's certificate, by name or serial number (operator)", tag), s.getCertificate)
	handle(s, to.operators, action("revoke-certificates", "/certificates/revoke", "Revoke users' certificates (operator)", tag), s.revokeCertificates)
	handle(s, to.everybody, action("renew-certificate", "/caller/renew", "Reissue the caller's certificate from the cluster's newest CA", tag), s.renewCertificate)
}

func (s *Server) createCertificate(ctx context.Context, in *struct{ Body api.CreateCertificate }) (api.Certificate, error) {
	var holder user.User
	if in.Body.User != "" {
		var err error
		if holder, err = s.config.Users.User(ctx, callerOf(ctx), usecase.Operator, in.Body.User); err != nil {
			return api.Certificate{}, err
		}
	}
	certificate, err := s.config.Controller.IssueUser(ctx, usecase.UserRequest{
		Issuer:       callerOf(ctx).Name,
		IssuerSerial: callerOf(ctx).CredentialID,
		User:         holder.ID,
		Name:         in.Body.Name,
		Tenants:      in.Body.Tenants,
		Operator:     in.Body.Operator,
		CSR:          []byte(in.Body.Request),
		ValidFor:     time.Duration(in.Body.ValidFor),
	})
	if err != nil {
		return api.Certificate{}, err
	}
	return s.issued(ctx, certificate)
}

func (s *Server) renewCertificate(ctx context.Context, _ *struct{}) (api.Certificate, error) {
	present := callOf(ctx).certificate
	if present == nil {
		return api.Certificate{}, fmt.Errorf("%w: only a client certificate can be renewed; send the request with one, and without a token", cluster.ErrInvalid)
	}
	renewed, err := s.config.Controller.RenewUser(ctx, present)
	if err != nil {
		return api.Certificate{}, err
	}
	issued, err := s.issued(ctx, renewed)
	issued.Issuer = "" // only operators see that
	return issued, err
}

// issued describes a certificate with all that a login file needs.
func (s *Server) issued(ctx context.Context, certificate *x509.Certificate) (api.Certificate, error) {
	record, err := s.config.Controller.Certificate(ctx, certificate.SerialNumber.Text(16))
	issued := certificateOf(record)
	issued.Certificate, issued.Authorities = inPEM(certificate), string(s.config.Controller.Authority().Trusted().PEM())
	issued.Cluster, issued.Controller = s.config.Settings.Name, s.config.Settings.Controller.Address
	return issued, err
}

func (s *Server) listCertificates(ctx context.Context, in *struct{ Page }) (api.List[api.Certificate], error) {
	found, next, err := s.config.Controller.Certificates(ctx, usecase.Page(in.Page))
	return api.List[api.Certificate]{Items: each(found, certificateOf), Next: next}, err
}

func (s *Server) getCertificate(ctx context.Context, in *struct{ Named }) (api.Certificate, error) {
	found, err := s.config.Controller.Certificate(ctx, in.Ref)
	return certificateOf(found), err
}

func (s *Server) revokeCertificates(ctx context.Context, in *struct{ Body api.RevokeCertificates }) (api.List[api.Certificate], error) {
	request := usecase.RevokeRequest{
		Refs:         in.Body.Refs,
		Tenant:       in.Body.Tenant,
		All:          in.Body.All,
		Certificates: each(in.Body.Certificates, func(text string) []byte { return []byte(text) }),
	}
	if !in.Body.Force {
		request.Spare = callOf(ctx).certificate
	}
	revoked, err := s.config.Controller.RevokeUsers(ctx, request)
	for _, one := range revoked {
		callOf(ctx).destroy(one.Name, one.TenantIDs...)
	}
	return api.List[api.Certificate]{Items: each(revoked, certificateOf)}, err
}

func certificateOf(c usecase.Certificate) api.Certificate {
	role := api.RoleTenant
	switch {
	case c.Operator():
		role = api.RoleOperator
	case c.User != "":
		role = api.RoleUser
	}
	return api.Certificate{
		Name:        c.Name,
		Role:        role,
		User:        c.User,
		Tenants:     list(c.TenantIDs),
		TenantNames: list(c.TenantNames),
		Serial:      c.Serial,
		Expires:     c.Expires,
		Revoked:     c.Revoked || c.UserDeleted,
		UserDeleted: c.UserDeleted,
		Machine:     c.Machine,
		Issuer:      c.Issuer,
	}
}
