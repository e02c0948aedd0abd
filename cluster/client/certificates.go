package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/ciaocloud/ciao/cluster/api"
)

// CreateCertificate has a user's certificate signed.
func (c *Client) CreateCertificate(ctx context.Context, request api.CreateCertificate) (api.Certificate, error) {
	return exchange[api.Certificate](ctx, c, http.MethodPost, "certificates", nil, request)
}

// Certificates lists users' certificates, including revoked and recently expired ones.
func (c *Client) Certificates(ctx context.Context) ([]api.Certificate, error) {
	return all[api.Certificate](ctx, c, "certificates", nil)
}

// Certificate returns one by name or serial number. An ambiguous name is cluster.ErrConflict.
func (c *Client) Certificate(ctx context.Context, ref string) (api.Certificate, error) {
	return get[api.Certificate](ctx, c, "certificates/"+url.PathEscape(ref), nil)
}

// RevokeCertificates revokes all of the selected certificates, or none, and returns them.
func (c *Client) RevokeCertificates(ctx context.Context, request api.RevokeCertificates) ([]api.Certificate, error) {
	revoked, err := exchange[api.List[api.Certificate]](ctx, c, http.MethodPost, "certificates/revoke", nil, request)
	return revoked.Items, err
}

// RenewCertificate returns the caller's certificate as the cluster's newest CA issues it, for
// [Login.Adopt]. It expires at the same time.
func (c *Client) RenewCertificate(ctx context.Context) (api.Certificate, error) {
	return exchange[api.Certificate](ctx, c, http.MethodPost, "caller/renew", nil, nil)
}
