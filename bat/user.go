package bat

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// User returns a user of exactly one tenant, and a client for that user. Tests use it for requests
// that must be refused, so it is never an operator. If no such certificate was given, the cluster
// signs a short-lived one for a temporary tenant.
func (t *T) User(ctx context.Context) (User, *client.Client) {
	c := t.Cluster
	var user User
	if i := slices.IndexFunc(c.Users, User.ofOneTenant); i >= 0 {
		user = c.Users[i]
	} else {
		user = t.Tenant(ctx).User(ctx)
	}
	acting, err := client.New(c.As(user))
	t.Need(err, "create the user's client")
	t.Cleanup(func(context.Context) { acting.Close() })
	return user, acting
}

func (u User) keyPair() (*tls.Certificate, error) {
	config, err := client.Config{Certificate: u.Certificate, CertificateText: u.Text}.TLS()
	if err != nil {
		return nil, err
	}
	return &config.Certificates[0], nil
}

func (u User) leaf() (*x509.Certificate, error) {
	pair, err := u.keyPair()
	if err != nil {
		return certs.LoadCertificate(u.Certificate) // its key is not needed here
	}
	return pair.Leaf, nil
}

func (u User) ofOneTenant() bool {
	certificate, err := u.leaf()
	return err == nil && len(certificate.Subject.Organization) == 1 && certificate.Subject.Organization[0] != "admin"
}

// User returns a new member of the tenant, with a short-lived certificate. The test is skipped if
// the cluster cannot sign one.
func (n *Tenant) User(ctx context.Context) User {
	t := n.t
	key, err := certs.NewKey()
	t.Need(err, "generate a key")
	request, err := certs.NewRequest(key)
	t.Need(err, "create a certificate request")
	private, err := x509.MarshalPKCS8PrivateKey(key)
	t.Need(err, "encode a key")
	signed, err := t.Cluster.Operator.CreateCertificate(ctx, api.CreateCertificate{
		Name:     t.Name("user"),
		Tenants:  []string{n.ID},
		Request:  string(request),
		ValidFor: userLifetime,
	})
	if errors.Is(err, cluster.ErrUnavailable) { // the controller may lack the key of the CA
		t.Skipf("the cluster cannot sign a certificate (%v); set %s to a user's", err, client.EnvClientCert)
	}
	t.Need(err, "create a user's certificate")
	both := append([]byte(signed.Certificate), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	return User{Certificate: t.File("user.pem", both), Tenant: n.ID}
}

// userLifetime outlasts any test. The certificate's tenant and key are deleted with the test.
const userLifetime = cluster.Duration(time.Hour)
