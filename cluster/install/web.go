package install

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	shared "github.com/ciaocloud/ciao/cluster/controller/ha/members/settings"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// selfSignedLife is the longest validity that Apple's systems accept.
const selfSignedLife = 825 * 24 * time.Hour

// selfSignedFile has the web UI's default certificate and its key. The cluster's CA does not sign
// it, because the web daemon could then pose as the API on the same host.
func (m Member) selfSignedFile() string { return shared.SelfSignedFile(m.PKI()) }

// WithWeb returns the text of a cluster file, changed so that the member serves the web UI at a
// URL. An operator's own certificate or reverse proxy is kept, and so is web.listen in that case.
// A UI that the ingress serves stays there if the URL allows it.
func (m Member) WithWeb(text, address string) (string, error) {
	settings, _ := config.Parse(m.ClusterFile(), []byte(text)) // withWeb reports a mistake
	return m.withWeb(text, address, settings.Web.OnIngress())
}

func (m Member) withWeb(text, address string, ingress bool) (string, error) {
	if address == "" {
		return text, nil
	}
	origin, err := config.WebOrigin(address)
	if err != nil {
		return "", fmt.Errorf("%w: --web-url: %w", cluster.ErrInvalid, err)
	}
	settings, err := config.Parse(m.ClusterFile(), []byte(text))
	if err != nil {
		return "", err
	}
	had, changes := settings.Web, map[string]string{"url": origin}
	u, _ := url.Parse(origin) // WebOrigin has parsed it
	listen, certificate := ":"+cmp.Or(u.Port(), "443"), m.selfSignedFile()
	if u.Scheme == "http" {
		listen, certificate = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80")), ""
	}
	port := listen
	if ingress && (config.Web{URL: origin}).FitsIngress() {
		listen, certificate = config.WebOnIngress, ""
	}
	switch proxied := len(had.Proxies) > 0; {
	case !proxied && (had.Certificate == "" || had.Certificate == m.selfSignedFile()):
		changes["listen"], changes["certificate"], changes["key"] = listen, certificate, certificate
	case had.Listen != "":
	case proxied:
		changes["listen"] = fmt.Sprint("127.0.0.1:", config.WebPort)
	default:
		changes["listen"] = port
	}
	if err := checkWebPort(had.Listen, changes["listen"]); err != nil {
		return "", err
	}
	data, err := json.Marshal(map[string]any{"web": changes})
	if err != nil {
		return "", err
	}
	return yamlfile.Merge(text, data)
}

// checkWebPort refuses a new port that another program or daemon uses.
func checkWebPort(old, wanted string) error {
	_, oldPort, _ := net.SplitHostPort(old)
	_, port, _ := net.SplitHostPort(wanted)
	if wanted == "" || wanted == config.WebOnIngress || port == oldPort {
		return nil
	}
	if port == fmt.Sprint(config.APIPort) || port == fmt.Sprint(config.SSNTPPort) || port == fmt.Sprint(config.StorePort) {
		return fmt.Errorf("%w: --web-url: port %s belongs to another daemon; use %d", cluster.ErrInvalid, port, config.WebPort)
	}
	listener, err := net.Listen("tcp", wanted)
	if err != nil {
		return fmt.Errorf("%w: --web-url: %w; choose another port, or set web.proxies if a reverse proxy uses this one, "+
			"or `web.listen: ingress` if the ingress does", cluster.ErrConflict, err)
	}
	return listener.Close()
}

// selfSign creates or renews the web UI's default certificate, if the cluster file names it.
func (m Member) selfSign(web config.Web) error {
	u, err := url.Parse(web.URL)
	if err != nil || web.Listen == "" || web.Certificate != m.selfSignedFile() {
		return err
	}
	had, err := tls.LoadX509KeyPair(web.Certificate, web.Certificate)
	if err == nil && had.Leaf.VerifyHostname(u.Hostname()) == nil && time.Until(had.Leaf.NotAfter) > selfSignedLife/3 {
		return nil
	}
	begins := time.Now().Add(-time.Hour)
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "ciao web UI"},
		NotBefore:             begins,
		NotAfter:              begins.Add(selfSignedLife),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}
	if ip := net.ParseIP(u.Hostname()); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{u.Hostname()}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // browsers do not accept Ed25519
	if err != nil {
		return err
	}
	certificate, notSigned := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, notEncoded := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(notSigned, notEncoded); err != nil {
		return fmt.Errorf("create the web UI's certificate: %w", err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	return statefile.Write(web.Certificate, append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...), true)
}

// webDaemons returns the web daemon if the cluster file enables it.
func (m Member) webDaemons(program string) ([]supervise.Daemon, error) {
	settings, err := config.Load(m.ClusterFile())
	if err != nil || settings.Web.Listen == "" {
		return nil, err
	}
	files := []string{program, m.ClusterFile(), m.PKI().CAFile()}
	for _, file := range []string{settings.Web.Certificate, settings.Web.OIDC.ClientSecretFile, settings.Web.OIDC.CA} {
		if exists(file) { // the daemon reports a missing one
			files = append(files, file)
		}
	}
	identity, err := supervise.IdentityOf(files...)
	var runtime string
	if settings.Web.OnIngress() {
		runtime = strings.TrimPrefix(filepath.Dir(network.IngressWebSocket(settings.Name)), "/run/")
	}
	return []supervise.Daemon{{
		Name:     "web",
		Summary:  "the web UI",
		Command:  []string{program, "run", "web", "--config", m.ClusterFile()},
		Identity: identity,
		Confined: true,
		Runtime:  runtime,
	}}, err
}

// webLimit is how long the web daemon may take to listen.
const webLimit = 15 * time.Second

// AwaitWeb waits until the member's web daemon listens, if it has one.
func (m Member) AwaitWeb(ctx context.Context, daemons supervise.Supervisor) error {
	settings, err := config.Load(m.ClusterFile())
	if err != nil || settings.Web.Listen == "" {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, time.Duration(settings.TimeScale*float64(webLimit)))
	defer cancel()
	kind, address := "tcp", settings.Web.Listen
	if settings.Web.OnIngress() {
		kind, address = "unix", network.IngressWebSocket(settings.Name)
	}
	for {
		conn, err := (&net.Dialer{}).DialContext(waiting, kind, address)
		if err == nil {
			return conn.Close()
		}
		if wait.Sleep(waiting, 50*time.Millisecond) != nil {
			return cmp.Or(ctx.Err(), fmt.Errorf("%w: the web UI does not listen at %s: `%s` shows why",
				cluster.ErrTimeout, address, strings.Join(daemons.Logs("web", 5, false), " ")))
		}
	}
}

// DescribeWeb tells an operator where users log in. It is empty if the cluster has no web.url.
func (m Member) DescribeWeb() string {
	settings, err := config.Load(m.ClusterFile())
	if err != nil || settings.Web.URL == "" {
		return ""
	}
	web := settings.Web
	text := "Users log in at " + web.URL + ". To invite one: ciao create user NAME --tenant TENANT\n"
	if pair, err := tls.LoadX509KeyPair(web.Certificate, web.Key); err == nil && web.Certificate == m.selfSignedFile() {
		fingerprint := strings.ReplaceAll(fmt.Sprintf("% X", sha256.Sum256(pair.Leaf.Raw)), " ", ":")
		text += "Browsers warn about its self-signed certificate until you set web.certificate. Its SHA-256 is\n  " + fingerprint + "\n"
	}
	if web.OnIngress() {
		text += "The ingress serves it; `ciao show ingress` says whether it has its certificate, and a web daemon on each node.\n"
	}
	if warning := settings.WebWarning(); warning != "" {
		text += "warning: " + warning + "\n"
	}
	return text
}
