package usecase

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// RevokeRequest selects users' certificates to revoke.
type RevokeRequest struct {
	Refs         []string // names or serial numbers
	Tenant       string   // id or name; Refs then match only that tenant's certificates
	All          bool     // a name may match several certificates
	Certificates [][]byte // in PEM; these need no record
	// Spare is a certificate that must not be among them, such as the caller's own; it may be nil.
	Spare *x509.Certificate
}

// RevokeUsers revokes all of the selected certificates, or none, and returns them. Revoking one
// again is no error.
func (c *Controller) RevokeUsers(ctx context.Context, request RevokeRequest) ([]Certificate, error) {
	if c.authority == nil || c.revokedFile == "" {
		return nil, errNoAuthority
	}
	selected, err := read(ctx, c, func(r store.Reader) ([]Certificate, error) { return c.selectCertificates(r, request) })
	if err != nil {
		return nil, err
	}
	var serials []*big.Int
	for _, one := range selected {
		serial, _ := parseSerial(one.Serial) // records have valid ones
		if request.Spare != nil && serial.Cmp(request.Spare.SerialNumber) == 0 {
			return nil, fmt.Errorf("%w: you are using the certificate %s of %q, and revoking it would lock you out; use another operator's certificate, or add --force",
				cluster.ErrConflict, one.Serial, one.Name)
		}
		serials = append(serials, serial)
	}
	if err := c.authority.Revoke(c.revokedFile, serials...); err != nil {
		return nil, cluster.DiskFull(c.revokedFile, err)
	}
	if err := c.requireShared(ctx); err != nil {
		return nil, err
	}
	// The revocation is in force now, even if the store is full. ShareRevocations retries.
	if err := c.recordRevoked(ctx, selected); err != nil {
		c.logger.Warn("certificates were revoked, but the store does not say so yet", slog.Any("error", err))
	}
	for i := range selected {
		selected[i].Revoked = true
	}
	return selected, nil
}

// selectCertificates returns each certificate of a request once.
func (c *Controller) selectCertificates(r store.Reader, request RevokeRequest) (selected []Certificate, err error) {
	if len(request.Refs)+len(request.Certificates) == 0 {
		return nil, cluster.Problems{{Path: "refs", Problem: "name at least one certificate"}}
	}
	var tenant cluster.Tenant
	if request.Tenant != "" {
		if tenant, err = findTenant(r, Operator, request.Tenant); err != nil {
			return nil, err
		}
	}
	for _, ref := range request.Refs {
		found, err := c.findCertificates(r, ref, tenant.ID)
		if err != nil {
			return nil, err
		}
		if len(found) > 1 && found[0].valid() && !request.All {
			return nil, ambiguous(ref, found, "give a serial number or --tenant, or revoke them all with --all")
		}
		selected = append(selected, found...)
	}
	for _, text := range request.Certificates {
		certificate, err := c.parseUser(text)
		if err != nil {
			return nil, err
		}
		selected = append(selected, c.statusOf(r, recordOf(certificate)))
	}
	seen := map[string]bool{}
	return slices.DeleteFunc(selected, func(one Certificate) bool {
		again := seen[one.Serial]
		seen[one.Serial] = true
		return again
	}), nil
}

// parseUser reads a certificate that this cluster's CA issued to a user.
func (c *Controller) parseUser(text []byte) (*x509.Certificate, error) {
	certificate, err := certs.ParseCertificate(text)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", cluster.ErrInvalid, err)
	}
	name := certificate.Subject.CommonName
	if !c.authority.Keys().Signed(certificate) {
		return nil, fmt.Errorf("%w: the certificate of %q was not issued by this cluster's CA; select the cluster that issued it", cluster.ErrInvalid, name)
	}
	if certs.Inspect(certificate).Kind != "user" {
		return nil, fmt.Errorf("%w: %q is not a user's certificate; revoke a daemon's as root on the machine that has the CA's key", cluster.ErrInvalid, name)
	}
	return certificate, nil
}

// recordRevoked stores the new revocation list, and an event for each newly revoked certificate.
func (c *Controller) recordRevoked(ctx context.Context, selected []Certificate) (err error) {
	const perTransaction = 25
	if c.revocations != nil {
		_, err = c.shareRevocations(ctx)
	}
	fresh := slices.DeleteFunc(slices.Clone(selected), func(one Certificate) bool { return one.Revoked })
	for some := range slices.Chunk(fresh, perTransaction) {
		err = errors.Join(err, c.update(ctx, func(tx store.Tx) (err error) {
			for _, one := range some {
				if !state.Certificates.Has(tx, one.Serial) && state.Certificates.Len(tx) < MaxCertificates {
					err = errors.Join(err, state.Certificates.Put(tx, one.UserCertificate))
				}
				err = errors.Join(err, state.PutEvent(tx, cluster.Event{
					Severity: cluster.Info,
					Reason:   "CertificateRevoked",
					Message:  fmt.Sprintf("The certificate of %q for %s was revoked; its serial number is %s.", one.Name, one.holder(), one.Serial),
				}))
			}
			return err
		}))
	}
	return err
}
