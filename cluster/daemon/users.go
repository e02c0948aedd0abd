package daemon

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// users returns the controller's directory of users.
func (e Environment) users(db *store.DB, vault user.Vault, revoked *certs.Revocations, logger *slog.Logger) (*user.Directory, error) {
	web := e.Config.Web
	transport, err := e.issuerTransport()
	return user.New(user.Config{
		Store:               db,
		Vault:               vault,
		Logger:              logger,
		Revoked:             revoked.Has,
		WebURL:              web.URL,
		Cluster:             e.Config.Name,
		RequireSecondFactor: web.RequireSecondFactor,
		OIDC:                user.OIDC{Issuer: web.OIDC.Issuer, ClientID: web.OIDC.ClientID, Transport: transport, NewUsers: user.Filter(web.OIDC.NewUsers)},
	}), err
}

// issuerTransport returns the transport for requests to the OIDC issuer.
func (e Environment) issuerTransport() (*http.Transport, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	proxyFor := outboundProxy(e.Config.Network).ProxyFunc()
	transport.Proxy = func(r *http.Request) (*url.URL, error) { return proxyFor(r.URL) }
	if e.Config.Web.OIDC.CA == "" {
		return transport, nil
	}
	roots, err := certs.LoadPool(e.Config.Web.OIDC.CA)
	transport.TLSClientConfig = &tls.Config{RootCAs: roots}
	return transport, cluster.Wrap(err, "web.oidc.ca")
}
