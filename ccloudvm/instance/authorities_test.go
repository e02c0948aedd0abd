package instance

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

const debianBundle = "etc/ssl/certs/ca-certificates.crt"

func newAuthority(t *testing.T, name string) (certificate, key string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	self := &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		SubjectKeyId: public, AuthorityKeyId: public, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, self, self, public, private)
	require.NoError(t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))
}

// authoritiesOf reads a host with these files. The variable names the path "own".
func authoritiesOf(t *testing.T, variable string, files map[string]string) Authorities {
	root := newGuestFiles(t, files).root
	environment := map[string]string{variable: root + "/own"}
	return Caller{Root: root, Getenv: func(name string) string { return environment[name] }}.Authorities()
}

func trusting(certificates ...string) guestos.Proxy {
	return new(Manager).proxySettings(&state.Record{}, proxyNote{Authorities: certificates})
}

func TestAuthoritiesOfTheHost(t *testing.T) {
	public, _ := newAuthority(t, "public")
	own, key := newAuthority(t, "office")
	type files = map[string]string
	const mozilla, file, dir = "usr/share/ca-certificates/mozilla/a.crt", "SSL_CERT_FILE", "SSL_CERT_DIR"
	kit := "[p11-kit-object-v1]\ntrusted: true\n" + public
	for name, test := range map[string]struct {
		variable      string
		files         files
		want, problem string
	}{
		"nothing added":  {file, files{mozilla: public, debianBundle: public, "own": public}, "", ""},
		"unknown host":   {"", files{debianBundle: public}, "", ""},
		"Debian":         {"", files{mozilla: public, debianBundle: public + own}, own, ""},
		"Arch":           {"", files{"usr/share/ca-certificates/trust-source/mozilla.trust.p11-kit": kit, debianBundle: own + public}, own, ""},
		"Fedora":         {"", files{"usr/share/pki/ca-trust-source/ca-bundle.trust.p11-kit": kit, "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem": own + public}, own, ""},
		"SUSE":           {"", files{"usr/share/pki/trust/ca-certificates-mozilla.trust.p11-kit": kit, "var/lib/ca-certificates/ca-bundle.pem": own + public}, own, ""},
		"directory":      {dir, files{"own/a": own, "own/b": own, "own/key": key, "own/sub/c": public}, own, ""},
		"with its key":   {file, files{"own": key + strings.TrimSpace(own) + key}, own, ""},
		"from Windows":   {file, files{"own": "\ufeff" + strings.ReplaceAll(own, "\n", "\r\n")}, own, ""},
		"mislabeled key": {file, files{"own": own + strings.ReplaceAll(key, "PRIVATE KEY", "CERTIFICATE")}, own, "invalid certificate"},
		"only a key":     {file, files{"own": key}, "", "has no certificate"},
		"missing":        {file, nil, "", "cannot read SSL_CERT_FILE"},
		"not a file":     {file, files{"own/a": own}, "", "not a regular file"},
	} {
		got := authoritiesOf(t, test.variable, test.files)
		if strings.Join(got.PEM, "") != test.want || (got.Problem == nil) != (test.problem == "") || !strings.Contains(fmt.Sprint(got.Problem), test.problem) {
			t.Errorf("%s: %q, %v", name, got.Names, got.Problem)
		}
	}
}

func TestAuthoritiesFitIntoOneArgument(t *testing.T) {
	var bundle, last string
	for len(bundle) < 2*maxAuthorities {
		last, _ = newAuthority(t, "office")
		bundle += last
	}
	got := authoritiesOf(t, "SSL_CERT_FILE", map[string]string{"own": bundle})
	script, err := trusting(got.PEM...).Script()
	require.NoError(t, err)
	if got.Problem == nil || !slices.Contains(got.PEM, last) || len(script)+2*maxNames > 128<<10 {
		t.Errorf("%d certificates in a script of %d bytes: %v", len(got.PEM), len(script), got.Problem)
	}
}

// TestAuthoritiesInDebian checks that both of OpenSSL's lookup methods find the host's authorities,
// even two with the same name, and that the guest's own authorities are kept.
func TestAuthoritiesInDebian(t *testing.T) {
	require.Command(t, "openssl")
	old, _ := newAuthority(t, "office")
	renewed, _ := newAuthority(t, "office")
	mine, _ := newAuthority(t, "mine")
	g := newGuestFiles(t, map[string]string{"etc/apt/sources.list": "", "etc/sudoers.d/README": "", "usr/bin/openssl": "", "usr/bin/docker": "",
		"etc/environment": "SSL_CERT_FILE=/mine\n", debianBundle: mine})
	before := g.configuration()
	for _, wanted := range [][]string{{old}, {old, renewed, mine}, {renewed}, nil} {
		if _, calls := g.proxy(trusting(wanted...)); calls != "is-active docker\nrestart docker\n" {
			t.Errorf("with other authorities: %q", calls)
		}
		for _, certificate := range []string{old, renewed} {
			for option, path := range map[string]string{"-CAfile": debianBundle, "-CApath": "etc/ssl/certs"} {
				verify := exec.CommandContext(t.Context(), "openssl", "verify", option, filepath.Join(g.root, path))
				verify.Stdin = strings.NewReader(certificate)
				if out, err := verify.CombinedOutput(); (err == nil) != slices.Contains(wanted, certificate) {
					t.Errorf("%s with %d authorities: %s", option, len(wanted), out)
				}
			}
		}
		if wanted != nil {
			g.has("etc/environment", "NODE_EXTRA_CA_CERTS=", "REQUESTS_CA_BUNDLE=")
			g.forgot(`SSL_CERT_FILE="`)
		}
	}
	before["etc/ssl/ccloudvm-host.pem"] = ""
	if diff := cmp.Diff(before, g.configuration()); diff != "" {
		t.Errorf("without authorities (-before +after):\n%s", diff)
	}
}

// TestAuthoritiesByTheDistributionsCommand checks that the command runs after a change, or to
// finish an interrupted one.
func TestAuthoritiesByTheDistributionsCommand(t *testing.T) {
	own, _ := newAuthority(t, "office")
	for existing, command := range map[string]string{
		"etc/pki/ca-trust/source/anchors/mine.crt":          "update-ca-trust",
		"etc/ca-certificates/trust-source/anchors/mine.crt": "update-ca-trust",
		"etc/pki/trust/anchors/mine.crt":                    "update-ca-certificates",
		"var/lib/ccloudvm/trust.unfinished":                 "update-ca-certificates",
	} {
		g := newGuestFiles(t, map[string]string{existing: ""})
		require.NoError(t, os.Symlink("systemctl", filepath.Join(g.root, "bin", command)))
		for _, want := range []int{1, 0} {
			if _, calls := g.proxy(trusting(own)); strings.Count(calls, "\n") != want {
				t.Errorf("%s: %q, want %d calls", existing, calls, want)
			}
		}
	}
}
