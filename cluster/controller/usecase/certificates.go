package usecase

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// UserRequest asks for the certificate of a user.
type UserRequest struct {
	Name     string   // by which it is listed and revoked
	Tenants  []string // ids or names of the tenants that the user may act for
	Operator bool     // the user may act for all; Tenants is empty then
	User     string   // id of the user whose roles apply, instead of Tenants and Operator
	CSR      []byte   // signing request (PKCS #10); only its key is used
	ValidFor time.Duration

	Issuer       string // the caller's name
	IssuerSerial string // of the caller's certificate, if it has one
}

const (
	// maxCommonName is the limit of X.509 (RFC 5280, ub-common-name).
	maxCommonName = 64
	minUserLife   = time.Minute
)

// Authority returns the CA, or nil if this controller has none.
func (c *Controller) Authority() *certs.Authority { return c.authority }

// IssueUser signs and records a user's certificate.
func (c *Controller) IssueUser(ctx context.Context, request UserRequest) (*x509.Certificate, error) {
	if err := c.checkIssuing(); err != nil {
		return nil, err
	}
	subject, owners, err := c.subjectOf(ctx, request)
	if err != nil {
		return nil, err
	}
	if _, err := certs.ParseRequest(request.CSR); err != nil {
		return nil, fmt.Errorf("%w: %w", cluster.ErrInvalid, err)
	}
	signed, err := c.authority.Sign(request.CSR, subject)
	if err != nil {
		return nil, err
	}
	certificate, err := certs.ParseCertificate(signed)
	if err != nil {
		return nil, err
	}
	event := cluster.Event{Severity: cluster.Info, Reason: "CertificateIssued",
		Message: fmt.Sprintf("A certificate for %s was issued to %q; its serial number is %x.", owners, request.Name, certificate.SerialNumber)}
	return certificate, c.update(ctx, func(tx store.Tx) error {
		record := recordOf(certificate)
		record.Issuer = request.Issuer
		if issuer, _ := state.Certificates.Get(tx, request.IssuerSerial); issuer.Machine != "" {
			record.Issuer = rootOn(issuer.Machine) // every admin.pem has the same name
		}
		return errors.Join(c.putCertificate(tx, record), state.PutEvent(tx, event))
	})
}

// subjectOf validates a request. owners describes the certificate's tenants for an event.
func (c *Controller) subjectOf(ctx context.Context, request UserRequest) (subject certs.Subject, owners string, err error) {
	var problems cluster.Problems
	problems.AddIf(strings.TrimSpace(request.Name) == "" || len(request.Name) > maxCommonName || strings.ContainsFunc(request.Name, unicode.IsControl),
		"name", "%q must have 1 to %d bytes, and no control characters", request.Name, maxCommonName)
	problems.AddIf(request.ValidFor != 0 && (request.ValidFor < minUserLife || request.ValidFor > certs.AuthorityLifetime),
		"valid_for", "must be from %s to %s, it is %s", minUserLife, certs.AuthorityLifetime, request.ValidFor)
	problems.AddIf(request.User == "" && request.Operator == (len(request.Tenants) > 0),
		"tenants", "say for which tenants the user may act, or that the user is an operator")
	problems.AddIf(request.User != "" && (request.Operator || len(request.Tenants) > 0),
		"user", "a user's roles decide what the certificate may do; leave out tenants and operator")
	if err := problems.Err(); err != nil {
		return subject, "", err
	}
	subject = certs.User(request.Name, state.OperatorOrganization)
	subject.Lifetime = request.ValidFor
	if request.Operator {
		return subject, "an operator", nil
	}
	if request.User != "" {
		subject.Tenants = state.UserOrganization(request.User)
		return subject, c.statusOf(c.store.Latest(), cluster.UserCertificate{Tenants: subject.Tenants}).holder(), nil
	}
	subject.Tenants = nil
	var names []string
	for _, ref := range request.Tenants {
		tenant, err := c.Tenant(ctx, Operator, ref)
		if err != nil {
			return subject, "", err
		}
		subject.Tenants, names = append(subject.Tenants, tenant.ID), append(names, tenant.Name)
	}
	return subject, "tenant " + strings.Join(names, " and "), nil
}
