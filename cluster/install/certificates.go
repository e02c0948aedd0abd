package install

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Found creates the CA, unless it exists, and the certificates of all daemons for a member that has
// a cluster file. It keeps valid certificates. apiNames are additional names and addresses of the
// API.
func (m Member) Found(apiNames ...string) (*certs.Authority, error) {
	settings, err := config.Load(m.ClusterFile())
	if err != nil {
		return nil, err
	}
	authority, err := certifyController(settings, apiNames)
	if err != nil {
		return nil, err
	}
	return authority, errors.Join(m.Certify(authority), m.selfSign(settings.Web), statefile.SyncDirectory(settings.PKI.Directory))
}

// certifyController issues the certificates of a controller's machine, the controller's last.
func certifyController(settings config.Cluster, apiNames []string) (*certs.Authority, error) {
	names, err := namesOf(settings)
	if err != nil {
		return nil, err
	}
	pki := settings.PKI
	if err := errors.Join(os.MkdirAll(pki.Directory, 0o755), os.MkdirAll(settings.Controller.Directory, 0o700)); err != nil {
		return nil, err
	}
	authority, err := Authority(pki, "ciao "+settings.Name)
	if err != nil {
		return nil, err
	}
	for _, one := range []struct {
		name    string
		subject certs.Subject
	}{
		{config.APICertificate, certs.Web(slices.Concat(names, apiNames)...)},
		{config.SchedulerCertificate, certs.Node(ssntp.NewID(), ssntp.RoleScheduler, names...)},
		{config.ControllerCertificate, certs.Node(ssntp.NewID(), ssntp.RoleController)},
	} {
		if err := Issue(authority, pki, one.name, func() certs.Subject { return one.subject }); err != nil {
			return nil, err
		}
	}
	return authority, statefile.SyncDirectory(pki.Directory)
}

// Certify gives the member's launcher a good certificate, where the authority is at hand.
func (m Member) Certify(authority *certs.Authority) error {
	return Issue(authority, m.PKI(), config.LauncherCertificate, func() certs.Subject { return certs.Node(ssntp.NewID(), ssntp.RoleAgent|ssntp.RoleNetAgent) })
}

// namesOf are the names and addresses by which the daemons of this machine are reached.
func namesOf(settings config.Cluster) ([]string, error) {
	names := []string{"localhost", "127.0.0.1"}
	if host, err := os.Hostname(); err == nil && host != "localhost" {
		names = append(names, host)
	}
	schedulers := settings.Scheduler.Addresses
	if settings.Replicated() { // the list has other machines
		schedulers = []string{settings.OwnAddresses().Scheduler}
	}
	for _, address := range append([]string{settings.Controller.Address}, schedulers...) {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, fmt.Errorf("%w: %q in the cluster file: %w", cluster.ErrInvalid, address, err)
		}
		names = append(names, host)
	}
	return names, nil
}

// Authority reads the cluster's authority, or makes one of that name where there is none. A machine
// that has the authority's certificate without its key belongs to a cluster already.
func Authority(pki config.PKI, name string) (*certs.Authority, error) {
	if _, err := os.Stat(pki.CAFile()); !errors.Is(err, fs.ErrNotExist) {
		return certs.LoadAuthority(pki.CAFile(), pki.CAKeyFile())
	}
	authority, err := certs.NewAuthority(name, 0)
	if err != nil {
		return nil, err
	}
	return authority, authority.Save(pki.CAFile(), pki.CAKeyFile())
}

// Issue makes a daemon's certificate with its key, if there is none. A certificate that is old, of
// another authority, without its key or without one of the subject's names gets a successor, which
// the daemon adopts by itself. That keeps the identity and the names that it had.
func Issue(authority *certs.Authority, pki config.PKI, name string, subject func() certs.Subject) error {
	certificate, key := pki.CertificateFile(name), pki.KeyFile(name)
	wanted := subject()
	switch had, err := certs.LoadCertificate(certificate); {
	case err == nil:
		lacking := slices.DeleteFunc(slices.Clone(wanted.Names), func(name string) bool { return had.VerifyHostname(name) == nil })
		if _, err := certs.Load(certificate, key); err == nil && !outdated(authority, had) && len(lacking) == 0 {
			return nil
		}
		wanted = certs.SubjectOf(had)
		wanted.Names = append(wanted.Names, lacking...)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	wanted.Names = slices.Compact(slices.Sorted(slices.Values(wanted.Names)))
	if name == config.APICertificate {
		authority = authority.Active()[0]
	}
	pair, err := authority.Issue(wanted)
	if err != nil {
		return err
	}
	return pair.Replace(certificate, key)
}

// IssueUser makes the file with a user's certificate and key, if it is missing or outdated. Only
// its owner can read it.
func IssueUser(authority *certs.Authority, file string, subject certs.Subject) error {
	had, err := certs.LoadCertificate(file)
	if err == nil && !outdated(authority, had) {
		return nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	pair, err := authority.Issue(subject)
	if err != nil {
		return err
	}
	return cluster.Wrap(saveUser(file, pair), "the certificate of %s", subject.User)
}

func saveUser(file string, pair *certs.Pair) error {
	text, err := pair.PEM()
	if err != nil {
		return err
	}
	return statefile.Write(file, text, true)
}

// removeRevokedAdmin makes way for a new admin.pem, so that root on a controller can always regain
// access. A former controller keeps its revoked file.
func (m Machine) removeRevokedAdmin(authority *certs.Authority) error {
	settings, err := config.Load(m.ClusterFile())
	if err != nil {
		return err
	}
	list, err := certs.WatchRevocations(settings.PKI.Revoked, authority.Certificate, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil // the daemons report an unusable list
	}
	revoked := func(file string) bool {
		certificate, err := certs.LoadCertificate(file)
		return err == nil && list.Check(certificate) != nil
	}
	if revoked(m.AdminFile()) && !revoked(settings.PKI.CertificateFile(config.ControllerCertificate)) {
		return os.Remove(m.AdminFile())
	}
	return nil
}

// outdated returns whether a certificate is in the last third of its life, or was issued before the
// authority of a backup was restored.
func outdated(authority *certs.Authority, c *x509.Certificate) bool {
	return time.Until(c.NotAfter) < c.NotAfter.Sub(c.NotBefore)/3 || authority.Trusted().IssuerOf(c) == nil
}
