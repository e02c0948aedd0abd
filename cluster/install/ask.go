package install

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

const (
	askTimeout = 30 * time.Second
	maxAnswer  = 4 << 20 // bytes; the list of revoked certificates grows
)

// ask sends the request, if the token's cluster answers at the address.
func (e Enrollment) ask(ctx context.Context, request []byte, probePort int) (joined api.Joined, err error) {
	host, address, err := endpoint(e.Address)
	if err != nil {
		return joined, err
	}
	body, err := json.Marshal(api.JoinCluster{Secret: e.Token.Secret, Name: e.Name, Request: string(request), Time: time.Now(), Replace: e.Replace,
		Address: e.Underlay, AddressKind: e.UnderlayKind, ProbePort: probePort})
	if err != nil {
		return joined, err
	}
	transport := &http.Transport{TLSClientConfig: e.security(host)}
	defer transport.CloseIdleConnections()
	_, err = call(ctx, transport, http.MethodPost, address, api.JoinPath, body, &joined)
	return joined, err
}

// askWithProbe is ask while the machine answers the controller's test connection.
func (e Enrollment) askWithProbe(ctx context.Context, request []byte) (joined api.Joined, err error) {
	listener, err := e.Listen(ctx)
	if err != nil {
		return joined, err
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer listener.Close()
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write(request) // it is public, and fits into the socket's buffer
			conn.Close()
		}
	})
	return e.ask(ctx, request, listener.Addr().(*net.TCPAddr).Port)
}

// call sends one request to the API, and reads the answer into result unless it is empty.
func call(ctx context.Context, transport *http.Transport, method, address, path string, body []byte, result any) (empty bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "https://"+address+path, bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	request.Header.Set("Content-Type", "application/json")
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return false, unanswered(ctx, address, err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
	switch {
	case err != nil:
		return false, unanswered(ctx, address, err)
	case answer.StatusCode == http.StatusNoContent:
		return true, nil
	case answer.StatusCode != http.StatusOK:
		return false, refusal(address, answer, text)
	}
	return false, cluster.Wrap(json.Unmarshal(text, result), "the answer of %s cannot be read", address)
}

// endpoint completes an address.
func endpoint(text string) (host, address string, err error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil { // a host alone
		host, port = strings.Trim(text, "[]"), strconv.Itoa(config.APIPort)
	}
	address = net.JoinHostPort(host, port)
	if parsed, err := url.Parse("https://" + address); err != nil || parsed.Hostname() != host || host == "" || parsed.Port() != port {
		return "", "", fmt.Errorf("%w: %q is not an address such as 192.168.1.10", cluster.ErrInvalid, text)
	}
	return host, address, nil
}

// security trusts the authority that the token names, which the server shows, and no other. A
// machine that is a node already proves it by its certificate.
func (e Enrollment) security(host string) *tls.Config {
	security := &tls.Config{
		MinVersion: tls.VersionTLS13,
		// no authority is known yet: VerifyConnection does all that is left out
		InsecureSkipVerify: true,
		VerifyConnection:   func(state tls.ConnectionState) error { return e.verify(host, state.PeerCertificates) },
	}
	if own, err := certs.Load(e.PKI.CertificateFile(config.LauncherCertificate), e.PKI.KeyFile(config.LauncherCertificate)); err == nil {
		security.Certificates = []tls.Certificate{*own.TLS()}
	}
	return security
}

// verify is called before anything is sent. An error ends the connection.
func (e Enrollment) verify(host string, shown []*x509.Certificate) error {
	stranger := fmt.Errorf("%w: what answers at %s is not this token's cluster, and was not sent the token: check the address, and where the token comes from", cluster.ErrPermission, host)
	issuer := certs.PinnedIssuer(shown, e.Token.Authority)
	switch {
	case issuer == nil && len(shown[0].Issuer.OrganizationalUnit) > 0:
		return fmt.Errorf("%w; a cluster that has replaced its CA needs a new token", stranger)
	case issuer == nil:
		return stranger
	case e.former != nil && !certs.SameCluster(e.former, issuer):
		return fmt.Errorf("%w: this machine belongs to another cluster, whose CA is in %s: run `ciao leave` first", cluster.ErrConflict, e.PKI.CAFile())
	}
	server, roots := shown[0], x509.NewCertPool()
	roots.AddCert(issuer)
	_, err := server.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("%w: the cluster's certificate is valid from %s to %s, and by this machine's clock it is %s: correct the clock, or have the certificate renewed",
			cluster.ErrConflict, day(server.NotBefore), day(server.NotAfter), day(time.Now()))
	case err != nil:
		return stranger
	case server.VerifyHostname(host) != nil:
		remedy := "use one of those"
		if net.ParseIP(host).To4() != nil {
			remedy += ", or if NAT hides them, run `ciao init --public-address " + host + "` on that machine first"
		}
		return fmt.Errorf("%w: the cluster's certificate is for %s, not for %s: %s", cluster.ErrInvalid, strings.Join(certs.Inspect(server).Names, ", "), host, remedy)
	}
	return nil
}

func day(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// unanswered says why no answer came.
func unanswered(ctx context.Context, address string, err error) error {
	for _, class := range []error{cluster.ErrPermission, cluster.ErrConflict, cluster.ErrInvalid} {
		if errors.Is(err, class) {
			return err // of verify
		}
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return context.Cause(ctx)
	case errors.Is(err, context.DeadlineExceeded) || os.IsTimeout(err):
		return fmt.Errorf("%w: %s did not answer in time: check the address, and that firewalls allow TCP to that port", cluster.ErrTimeout, address)
	}
	return fmt.Errorf("%w: cannot reach the cluster at %s (%w): check the address, and that the controller is running", cluster.ErrUnavailable, address, err)
}

// refusal is the error of an answer that is one.
func refusal(address string, answer *http.Response, text []byte) error {
	problem := &api.Problem{}
	if json.Unmarshal(text, problem) == nil && problem.Code != "" {
		if cause := answer.Header.Get(api.ElsewhereHeader); cause != "" {
			return cannotServe{problem, cluster.Cause(cause)}
		}
		return problem
	}
	return fmt.Errorf("%w: %s answered %s, which is not how a ciao controller answers", cluster.ErrUnavailable, address, answer.Status)
}
