package daemon

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/big"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// identity is who a daemon's certificate says that it is. A certificate that no peer would accept
// is an error at the start, which can be explained, rather than a connection that never comes
// about.
func (e Environment) identity(certificate, key string, roles ssntp.Role) (ssntp.Identity, error) {
	pair, err := certs.Load(certificate, key)
	if err != nil {
		return ssntp.Identity{}, err
	}
	roots, err := certs.LoadPool(e.Config.PKI.CAFile())
	if err != nil {
		return ssntp.Identity{}, err
	}
	if err := valid(pair.Certificate, roots, time.Now()); err != nil {
		return ssntp.Identity{}, fmt.Errorf("%w: the certificate %s %w; have another one issued, or on a node repeat `ciao join` with a new token", cluster.ErrPermission, certificate, err)
	}
	self, err := ssntp.IdentityOf(pair.Certificate)
	if err != nil {
		return self, fmt.Errorf("%w: the certificate %s is not one of a daemon: %w", cluster.ErrPermission, certificate, err)
	}
	if self.Roles&roles == 0 {
		return self, fmt.Errorf("%w: the certificate %s has the role %s, and %s is needed here; have one issued with that role", cluster.ErrPermission, certificate, self.Roles, roles)
	}
	return self, nil
}

// revocations is the cluster's list of revoked certificates, as it is whenever it is asked.
func (e Environment) revocations(logger *slog.Logger) (*certs.Revocations, error) {
	trusted, err := certs.FollowTrust(e.Config.PKI.CAFile())
	if err != nil {
		return nil, err
	}
	return certs.FollowRevocations(e.Config.PKI.Revoked, trusted, logger)
}

// valid says in words what is wrong with a certificate.
func valid(certificate *x509.Certificate, roots *x509.CertPool, now time.Time) error {
	_, err := certificate.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	switch {
	case now.After(certificate.NotAfter):
		return fmt.Errorf("has expired on %s", certificate.NotAfter.Format(time.DateOnly))
	case now.Before(certificate.NotBefore):
		return fmt.Errorf("is not valid before %s", certificate.NotBefore.Format(time.RFC3339))
	case errors.As(err, &x509.UnknownAuthorityError{}):
		return errors.New("was not issued by this cluster's CA")
	}
	return err
}

// Revoke puts certificates of daemons and users on the cluster's list of revoked ones. Each is
// named by its file, or by its serial number in hexadecimal; if one is wrong, none is revoked. It
// needs the authority's key.
func Revoke(pki config.PKI, names []string) error {
	authority, err := certs.LoadAuthority(pki.CAFile(), pki.CAKeyFile())
	if err != nil {
		return fmt.Errorf("%w; certificates are revoked on the machine that has the authority's key", err)
	}
	serials := make([]*big.Int, len(names))
	for i, name := range names {
		if serials[i], err = serialOf(authority.Keys(), name); err != nil {
			return err
		}
	}
	return authority.Revoke(pki.Revoked, serials...)
}

// serialOf finds out which certificate of an authority is meant: the one in a file, or that of a
// serial number in hexadecimal.
func serialOf(keys certs.Keyring, name string) (*big.Int, error) {
	certificate, err := certs.LoadCertificate(name)
	if errors.Is(err, fs.ErrNotExist) {
		serial, ok := new(big.Int).SetString(strings.ReplaceAll(name, ":", ""), 16)
		if !ok || serial.Sign() <= 0 || serial.BitLen() > 160 {
			return nil, fmt.Errorf("%w: %q is neither the file of a certificate nor a serial number in hexadecimal, as `openssl x509 -serial -noout -in FILE` prints it", cluster.ErrInvalid, name)
		}
		return serial, nil
	}
	if err != nil {
		return nil, err
	}
	if certificate.IsCA {
		return nil, fmt.Errorf("%w: %s is an authority: replace it with `ciao rotate ca`", cluster.ErrInvalid, name)
	}
	if !keys.Signed(certificate) {
		return nil, fmt.Errorf("%w: %s was not issued by this cluster's authority, which cannot revoke it", cluster.ErrInvalid, name)
	}
	return certificate.SerialNumber, nil
}
