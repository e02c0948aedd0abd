package usecase

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// RenewUser returns a verified user's certificate as the signing CA issues it.
func (c *Controller) RenewUser(ctx context.Context, present *x509.Certificate) (*x509.Certificate, error) {
	if err := c.checkIssuing(); err != nil {
		return nil, err
	}
	if present.CheckSignatureFrom(c.authority.Certificate) == nil {
		return present, nil
	}
	renewed, err := c.authority.Reissue(present)
	if err != nil {
		return nil, err
	}
	return renewed, c.update(ctx, func(tx store.Tx) error {
		record := recordOf(renewed)
		had, _ := state.Certificates.Get(tx, record.Serial)
		// It counts as renewed only once it is used, because the client may fail to save it.
		record.Machine, record.Issuer, record.Outdated = had.Machine, had.Issuer, true
		return c.putCertificate(tx, record)
	})
}

// checkIssuing returns an error unless users may get certificates now.
func (c *Controller) checkIssuing() error {
	switch {
	case c.authority == nil:
		return errNoAuthority
	case state.Recovering(c.store.Latest(), c.authority):
		return state.ErrRecovering
	}
	return nil
}

// OutdatedLogins describes the credentials that would stop working without the older CAs. That
// includes all API keys, because the cluster cannot see their CA files.
func (c *Controller) OutdatedLogins(r store.Reader) (all []string) {
	signer := certs.AuthorityID(c.authority.Certificate)
	for record := range state.Certificates.All(r) {
		if status := c.statusOf(r, record); status.valid() && (record.Outdated || record.CA != signer && record.Machine == "") {
			all = append(all, fmt.Sprintf("certificate %q of %s, serial %s", record.Name, status.holder(), record.Serial))
		}
	}
	for key := range state.APIKeys.All(r) {
		holder := "an operator"
		if tenant, err := state.Tenants.Get(r, key.Tenant); err == nil {
			holder = "tenant " + tenant.Name
		}
		if time.Now().Before(key.Expires) {
			all = append(all, fmt.Sprintf("API key %q of %s, unless its CA file is up to date", key.Name, holder))
		}
	}
	slices.Sort(all)
	return all
}
