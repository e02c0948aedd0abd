package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/redact"
)

// maxProblem bounds what is read of an error, in bytes.
const maxProblem = 1 << 20

// failure is an error with a class that its text does not repeat.
type failure struct {
	class error
	error
}

// Error omits credentials, which a misplaced setting may contain.
func (f failure) Error() string { return redact.Text(f.error.Error()) }

// Unwrap gives the class and what the sentence wraps.
func (f failure) Unwrap() []error { return []error{f.class, f.error} }

func failed(class error, format string, args ...any) error {
	return failure{class, fmt.Errorf(format, args...)}
}

// refused converts an error response.
func (c *Client) refused(ctx context.Context, response *http.Response) error {
	problem := &api.Problem{}
	data, err := io.ReadAll(io.LimitReader(response.Body, maxProblem))
	if err != nil { // the controller stopped between the header and the body
		return c.unreachable(ctx, err)
	}
	if json.Unmarshal(data, problem) == nil && problem.Code != "" {
		if problem.Status == http.StatusUnauthorized && c.config.Context != "" && c.bearer == "" {
			problem.Detail += fmt.Sprintf(", then run `ciao login --name %s FILE`", c.config.Context)
		}
		return problem
	}
	return &api.Problem{
		Status: response.StatusCode,
		Title:  response.Status,
		Code:   api.CodeOf(response.StatusCode),
		Detail: fmt.Sprintf("%s answered %s, so it is not a ciao controller, or is too old for this request; check %s",
			c.Address(), response.Status, c.config.source(EnvController)),
	}
}

// unreachable explains why no response came.
func (c *Client) unreachable(ctx context.Context, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return context.Cause(ctx)
	}
	if inner, ok := errors.AsType[*url.Error](err); ok {
		err = inner.Err
	}
	tried, ok := errors.AsType[attempts](err)
	if !ok {
		tried = attempts{{c.Address(), err}}
	}
	all := func(is func(error) bool) bool {
		return !slices.ContainsFunc(tried, func(a attempt) bool { return !is(a.err) })
	}
	for _, a := range tried { // others may be down, such as a stolen one
		if refused, is := errors.AsType[*tls.CertificateVerificationError](a.err); is && c.config.outdatedBy(refused.UnverifiedCertificates[0]) {
			return c.untrusted(a.address, refused, time.Now())
		}
	}
	first, source := tried[0], c.config.source(EnvController)
	verification, _ := errors.AsType[*tls.CertificateVerificationError](first.err)
	switch {
	case all(func(err error) bool { return errors.As(err, new(*tls.CertificateVerificationError)) }):
		return c.untrusted(first.address, verification, time.Now())
	case len(tried) > 1:
		class := cluster.ErrUnavailable
		if all(timedOut) {
			class = cluster.ErrTimeout
		}
		return failed(class, "cannot reach any controller (%w); check that they are running, "+
			"that no firewall or missing VPN blocks them, and the addresses in %s", tried, source)
	case timedOut(first.err):
		return failed(cluster.ErrTimeout, "the controller at %s did not answer in time; check that it is running, "+
			"that no firewall or missing VPN blocks it, and the address in %s", first.address, source)
	case strings.HasPrefix(first.address, "127.") && !strings.HasPrefix(first.address, "127.0.0."): // ccloudvm's addresses
		return failed(cluster.ErrUnavailable, "cannot reach the controller at %s (%w); if it is in a development VM, run `ccloudvm start NAME`; "+
			"otherwise check that it is running, and the address in %s", first.address, first.err, source)
	default:
		return failed(cluster.ErrUnavailable, "cannot reach the controller at %s (%w); check that it is running, and the address in %s",
			first.address, first.err, source)
	}
}

func timedOut(err error) bool { return errors.Is(err, context.DeadlineExceeded) || os.IsTimeout(err) }

// outcomeUnknown adds a warning to the error of a change that was sent and got no usable response.
func outcomeUnknown(ctx context.Context, method string, err error) error {
	if err == nil || method == http.MethodGet || errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	return fmt.Errorf("%w; the request may have taken effect, so check before you repeat it", err)
}

// untrusted explains why the API's certificate was rejected.
func (c *Client) untrusted(address string, err *tls.CertificateVerificationError, now time.Time) error {
	leaf := err.UnverifiedCertificates[0]
	utc := func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }
	switch {
	case now.Before(leaf.NotBefore) || now.After(leaf.NotAfter):
		return failed(cluster.ErrPermission, "this machine's clock says %s, but the certificate of the controller at %s is valid from %s to %s; correct the clock, or if it is right, tell an operator",
			utc(now), address, utc(leaf.NotBefore), utc(leaf.NotAfter))
	case errors.As(err, new(x509.HostnameError)):
		return failed(cluster.ErrPermission, "the certificate of the controller at %s is valid only for %s; connect to one of these, or ask an operator to add %s",
			address, strings.Join(NamesOf(leaf), ", "), (&url.URL{Host: address}).Hostname())
	case c.config.outdatedBy(leaf):
		return failed(cluster.ErrPermission, "the controller at %s has another CA than the one that you trust, as after a rotation or a restore; ask an operator for a new login file, "+
			"or for the new CA file if you use an API key", address)
	case c.config.Origin != "" && (!c.config.ca().given() || c.config.CA == c.config.Certificate && c.config.CAText == c.config.CertificateText):
		return failed(cluster.ErrPermission, "the controller at %s has no certificate that you trust (%w); it is not the cluster of %s, or was set up again: ask an operator for a new login file",
			address, err.Err, c.config.Origin)
	case !c.config.ca().given():
		return failed(cluster.ErrPermission, "the controller at %s has no certificate that you trust (%w), because %s and %s are empty or unset; set one to the cluster's CA, and check %s",
			address, err.Err, EnvCAText, EnvCA, EnvController)
	default:
		return failed(cluster.ErrPermission, "the controller at %s has no certificate that you trust (%w); check %s, and that %s is that cluster's CA",
			address, err, c.config.source(EnvController), c.config.caVariable())
	}
}

// outdatedBy reports whether a certificate claims to be from another CA of the trusted cluster.
func (c Config) outdatedBy(leaf *x509.Certificate) bool {
	trusted, _ := c.Authorities() // without a CA, nothing is outdated
	own, _ := trusted.Split(leaf)
	return len(own) > 0 && own.IssuerOf(leaf) == nil
}

// NamesOf returns the host names and addresses for which a server's certificate is valid.
func NamesOf(server *x509.Certificate) []string {
	names := slices.Clone(server.DNSNames)
	for _, ip := range server.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

func (c *Client) unusable(err error) error {
	return failed(cluster.ErrUnavailable, "the response of %s broke off, or has a format that this version cannot read (%w)", c.Address(), err)
}
