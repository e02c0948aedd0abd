package install

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// ClockTolerance is how far a machine's clock may be off without anybody needing to know.
const ClockTolerance = 5 * time.Minute

// Enrollment is a machine that is to become a node.
type Enrollment struct {
	Address string            // of the cluster's API: a host, or HOST:PORT
	Token   cluster.JoinToken // of `ciao create token`
	Name    string            // host name of the node, which no other may have
	// give up the node that has the name, as lost, if it is not connected
	Replace bool
	// where the machine expects its tunnels to end; zero for a node that is not a machine
	Underlay     netip.Addr
	UnderlayKind api.AddressKind
	// Listen opens a TCP port on which the controller tests a new public address; it may be nil.
	Listen func(context.Context) (net.Listener, error)
	PKI    config.PKI // where the machine keeps its key and certificates

	// former is the machine's CA if the token names another, which may have replaced it.
	former *x509.Certificate
}

// Membership is what the cluster has answered. Nothing of it is written before Save.
type Membership struct {
	Node      string             // id
	Again     bool               // the machine was a node before
	Settings  api.SharedSettings // that the cluster file takes over
	ClockSkew time.Duration      // how far this machine's clock is ahead of the cluster's

	answer      api.Joined
	network     map[string]any // further keys of that section, which are the machine's own
	enrollment  Enrollment
	certificate *x509.Certificate // of the launcher
	key         crypto.Signer
	trusted     certs.Trust
}

// Enroll asks the cluster to make this machine a node. It writes only the machine's key, which the
// next attempt uses again.
//
// Errors: ErrPermission (the token, or an address at which another cluster answers), ErrExists (the
// name), ErrConflict (the clock, or the machine is a member of another cluster), ErrUnavailable and
// ErrTimeout (nobody answers), ErrInvalid.
func Enroll(ctx context.Context, e Enrollment) (*Membership, error) {
	if err := e.checkAuthority(); err != nil {
		return nil, err
	}
	key, err := e.key()
	if err != nil {
		return nil, err
	}
	request, err := certs.NewRequest(key)
	if err != nil {
		return nil, err
	}
	joined, err := e.ask(ctx, request, 0)
	if cluster.CauseOf(err) == api.CauseProbeNeeded && e.Listen != nil {
		joined, err = e.askWithProbe(ctx, request)
	}
	if err != nil {
		return nil, err
	}
	m := &Membership{
		Node: joined.Node, Again: joined.Again, Settings: joined.Settings, ClockSkew: time.Since(joined.Time), enrollment: e, answer: joined, key: key,
		network: map[string]any{},
	}
	if m.trusted, err = certs.ParseCertificates([]byte(cmp.Or(joined.Authorities, joined.Authority))); err != nil {
		return nil, err
	}
	if m.certificate, err = certs.ParseCertificate([]byte(joined.Certificate)); err != nil {
		return nil, err
	}
	return m, m.check(key)
}

// checkAuthority notes whether the machine's certificate is of another CA than the token's.
func (e *Enrollment) checkAuthority() error {
	present, err := certs.LoadTrust(e.PKI.CAFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	own, err := certs.LoadCertificate(e.PKI.CertificateFile(config.LauncherCertificate))
	at := slices.IndexFunc(present, e.pins)
	// A machine that was skipped during a rotation may trust the new CA already.
	if at < 0 || err == nil && own.CheckSignatureFrom(present[at]) != nil && own.NotBefore.Before(present[at].NotBefore) {
		e.former = present[0]
	}
	return nil
}

// pins reports whether the token names a CA.
func (e Enrollment) pins(ca *x509.Certificate) bool {
	return certs.Inspect(ca).Fingerprint == e.Token.Authority
}

// key reads the launcher's key, or makes one. It is on disk before anybody hears of it: the cluster
// knows the machine by it.
func (e Enrollment) key() (crypto.Signer, error) {
	file := e.PKI.KeyFile(config.LauncherCertificate)
	if own, err := certs.Load(e.PKI.CertificateFile(config.LauncherCertificate), file); err == nil && e.former != nil {
		return certs.NewKey() // the cluster knows the machine by its former certificate
	} else if err == nil {
		return own.Key, nil
	}
	key, err := certs.LoadKey(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return key, err
	}
	if err := os.MkdirAll(e.PKI.Directory, 0o755); err != nil {
		return nil, err
	}
	if key, err = certs.NewKey(); err != nil {
		return nil, err
	}
	return key, errors.Join(certs.SaveKey(file, key), statefile.SyncDirectory(e.PKI.Directory))
}

// check wants the answer to be of the token's cluster and for this machine's key.
func (m *Membership) check(key crypto.Signer) error {
	own, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	switch {
	case !slices.ContainsFunc(m.trusted, m.enrollment.pins):
		err = errors.New("the CA does not match the token")
	case !bytes.Equal(own, m.certificate.RawSubjectPublicKeyInfo):
		err = errors.New("the certificate is for another key")
	case m.trusted.IssuerOf(m.certificate) == nil:
		err = errors.New("the certificate is of another CA")
	}
	return cluster.Wrap(err, "the cluster's answer cannot be used")
}
