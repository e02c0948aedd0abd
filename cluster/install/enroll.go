package install

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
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
	authority   *x509.Certificate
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
		Node: joined.Node, Again: joined.Again, Settings: joined.Settings, ClockSkew: time.Since(joined.Time), enrollment: e, answer: joined,
		network: map[string]any{},
	}
	if m.authority, err = certs.ParseCertificate([]byte(joined.Authority)); err != nil {
		return nil, err
	}
	if m.certificate, err = certs.ParseCertificate([]byte(joined.Certificate)); err != nil {
		return nil, err
	}
	return m, m.check(key)
}

// checkAuthority refuses a machine that belongs to another cluster.
func (e Enrollment) checkAuthority() error {
	present, err := certs.LoadCertificate(e.PKI.CAFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if certs.Inspect(present).Fingerprint != e.Token.Authority {
		return fmt.Errorf("%w: this machine belongs to another cluster, whose CA is in %s: run `ciao leave` first", cluster.ErrConflict, e.PKI.CAFile())
	}
	return nil
}

// key reads the launcher's key, or makes one. It is on disk before anybody hears of it: the cluster
// knows the machine by it.
func (e Enrollment) key() (crypto.Signer, error) {
	file := e.PKI.KeyFile(config.LauncherCertificate)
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
	case certs.Inspect(m.authority).Fingerprint != m.enrollment.Token.Authority:
		err = errors.New("the CA does not match the token")
	case !bytes.Equal(own, m.certificate.RawSubjectPublicKeyInfo):
		err = errors.New("the certificate is for another key")
	default:
		err = m.certificate.CheckSignatureFrom(m.authority)
	}
	return cluster.Wrap(err, "the cluster's answer cannot be used")
}
