package install_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// machine is a new machine with a token of a cluster.
type machine struct {
	t    *testing.T
	api  *apiservertest.API
	root string
	install.Enrollment
}

const underlay = "# of this machine\nnetwork: {underlay: eth7}\n"

func newMachine(t *testing.T, a *apiservertest.API) *machine {
	t.Helper()
	m := &machine{t: t, api: a, root: t.TempDir()}
	m.Enrollment = install.Enrollment{Address: a.Address, Name: "node-7", PKI: config.PKI{Directory: filepath.Join(m.root, "pki")}}
	m.newToken()
	return m
}

func (m *machine) newToken() {
	m.t.Helper()
	created, err := m.api.Client(m.api.Operator()).CreateToken(m.t.Context(), api.CreateToken{})
	require.NoError(m.t, err)
	if m.Token, err = cluster.ParseJoinToken(created.Token); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) clusterFile() string { return filepath.Join(m.root, "etc", "cluster.yaml") }

// files are those of the machine with their modes.
func (m *machine) files() map[string]fs.FileMode {
	m.t.Helper()
	found := map[string]fs.FileMode{}
	if err := filepath.WalkDir(m.root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		found[strings.TrimPrefix(path, m.root+"/")] = info.Mode()
		return err
	}); err != nil {
		m.t.Fatal(err)
	}
	return found
}

// joins makes the machine a node.
func (m *machine) joins() *install.Membership {
	m.t.Helper()
	member, err := install.Enroll(m.t.Context(), m.Enrollment)
	require.NoError(m.t, err)
	require.NoError(m.t, member.Save(m.clusterFile(), underlay))
	return member
}

func TestEnroll(t *testing.T) {
	a := apiservertest.New(t)
	require.NoError(t, a.Authority.Revoke(a.Revoked()))
	m := newMachine(t, a)
	member, err := install.Enroll(t.Context(), m.Enrollment)
	require.NoError(t, err)
	if diff := cmp.Diff(map[string]fs.FileMode{"pki/launcher-key.pem": 0o600}, m.files()); diff != "" {
		t.Errorf("files before anything is saved (-want +got): %s", diff)
	}
	if member.Again || member.ClockSkew.Abs() > install.ClockTolerance || member.Settings.Name != "test" {
		t.Errorf("joined as %+v", member)
	}
	require.NoError(t, member.Save(m.clusterFile(), underlay))
	want := map[string]fs.FileMode{"pki/launcher-key.pem": 0o600, "pki/launcher.pem": 0o644, "pki/ca.pem": 0o644, "pki/revoked.pem": 0o644, "etc/cluster.yaml": 0o600}
	if diff := cmp.Diff(want, m.files()); diff != "" {
		t.Errorf("files (-want +got): %s", diff)
	}
	c, err := config.Load(m.clusterFile())
	require.NoError(t, err)
	if c.Name != "test" || c.Network.Underlay != "eth7" || c.Launcher.Hostname != "node-7" || c.PKI.Directory != m.PKI.Directory || c.Scheduler.Addresses[0] != member.Settings.Scheduler.Addresses[0] || c.Controller.Address != a.Address {
		t.Errorf("the cluster file says %+v", c)
	}

	// its owner writes something there, and repeats the command when the token is no more
	text, err := os.ReadFile(m.clusterFile())
	require.NoError(t, err)
	text = append(text, "log_level: debug # for a while\n"...)
	require.NoError(t, os.WriteFile(m.clusterFile(), text, 0o600))
	require.NoError(t, a.Client(a.Operator()).DeleteToken(t.Context(), m.Token.String()))
	if again := m.joins(); !again.Again || again.Node != member.Node {
		t.Errorf("repeated, it joined as %+v", again)
	}
	if now, err := os.ReadFile(m.clusterFile()); err != nil || string(now) != string(text) {
		t.Errorf("repeated, the cluster file is %s%v", now, err)
	}
}

// TestEnrollAfterACrash takes away what is written last, then what is written before it, and so on.
func TestEnrollAfterACrash(t *testing.T) {
	m := newMachine(t, apiservertest.New(t))
	first := m.joins()
	whole := m.files()
	for _, lost := range []string{m.PKI.CertificateFile(config.LauncherCertificate), m.clusterFile(), m.PKI.CAFile()} {
		require.NoError(t, os.Remove(lost))
		if again := m.joins(); again.Node != first.Node || !again.Again {
			t.Errorf("without %s it joined as %+v", lost, again)
		}
		if diff := cmp.Diff(whole, m.files()); diff != "" {
			t.Errorf("without %s (-want +got): %s", lost, diff)
		}
		require.NoError(t, os.Remove(m.PKI.CertificateFile(config.LauncherCertificate)))
	}
}

// expire replaces a certificate by one for the same key that has expired.
func expire(t *testing.T, authority *certs.Authority, pki config.PKI, name string) {
	t.Helper()
	present, err := certs.LoadCertificate(pki.CertificateFile(name))
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) { // here it is the year 2000
		expired, err := authority.Renew(present)
		require.NoError(t, err)
		require.NoError(t, certs.SaveCertificate(pki.CertificateFile(name), expired))
	})
}

// TestEnrollAfterExpiry: a node that was off for longer than its certificate lives needs a token
// again, and is the node that it was.
func TestEnrollAfterExpiry(t *testing.T) {
	m := newMachine(t, apiservertest.New(t))
	first := m.joins()
	expire(t, m.api.Authority, m.PKI, config.LauncherCertificate)
	require.NoError(t, m.api.Client(m.api.Operator()).DeleteToken(t.Context(), m.Token.String()))
	if _, err := install.Enroll(t.Context(), m.Enrollment); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("without a token: %v", err)
	}
	m.newToken()
	if again := m.joins(); again.Node != first.Node || !again.Again {
		t.Errorf("it joined as %+v", again)
	}
	if now, err := certs.LoadCertificate(m.PKI.CertificateFile(config.LauncherCertificate)); err != nil || m.api.Authority.Check(now) != nil {
		t.Errorf("its certificate is no better: %v", err)
	}
}

func TestEnrollRefuses(t *testing.T) {
	a := apiservertest.New(t)
	gone, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() {
		for {
			conn, err := gone.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	defer gone.Close()
	other, err := certs.NewAuthority("other", 0)
	require.NoError(t, err)
	for name, test := range map[string]struct {
		change func(*machine)
		class  error
		says   string
	}{
		"a wrong token":         {func(m *machine) { m.Token.Secret = strings.Repeat("A", 26) }, cluster.ErrPermission, "the token is wrong"},
		"no host name":          {func(m *machine) { m.Name = "a b" }, cluster.ErrInvalid, "not a host name"},
		"no address":            {func(m *machine) { m.Address = "https://a/b" }, cluster.ErrInvalid, "is not an address such as"},
		"an empty address":      {func(m *machine) { m.Address = "" }, cluster.ErrInvalid, "is not an address such as"},
		"nobody who answers":    {func(m *machine) { m.Address = gone.Addr().String() }, cluster.ErrUnavailable, "that the controller is running"},
		"another cluster's API": {func(m *machine) { m.Token.Authority = strings.Repeat("9f", 32) }, cluster.ErrPermission, "is not this token's cluster"},
		"a member elsewhere": {func(m *machine) {
			require.NoError(t, os.MkdirAll(m.PKI.Directory, 0o755))
			require.NoError(t, certs.SaveCertificate(m.PKI.CAFile(), other.Certificate))
		}, cluster.ErrConflict, "belongs to another cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, a)
			test.change(m)
			if _, err := install.Enroll(t.Context(), m.Enrollment); !errors.Is(err, test.class) || !strings.Contains(err.Error(), test.says) {
				t.Errorf("%v; want %v that says %q", err, test.class, test.says)
			}
		})
	}
}

// TestSecretStaysFromStrangers: whoever answers without a server's certificate of the token's
// authority is sent nothing, even if it shows that authority, which is no secret.
func TestSecretStaysFromStrangers(t *testing.T) {
	own, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	other, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	for name, test := range map[string]struct {
		authority *certs.Authority
		subject   certs.Subject
		says      string
	}{
		"of another authority": {other, certs.Web("127.0.0.1"), "is not this token's cluster, and was not sent the token"},
		"of a user":            {own, certs.User("ann", "admin"), "is not this token's cluster"},
		"of another server":    {own, certs.Web("a.test"), "is for a.test, not for 127.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			pair, err := test.authority.Issue(test.subject)
			require.NoError(t, err)
			shown := pair.TLS()
			shown.Certificate = append(shown.Certificate, own.Certificate.Raw)
			var asked atomic.Int32
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked.Add(1) }))
			server.TLS = &tls.Config{Certificates: []tls.Certificate{*shown}}
			server.StartTLS()
			defer server.Close()
			_, err = install.Enroll(t.Context(), install.Enrollment{
				Address: server.Listener.Addr().String(), Name: "node-7", PKI: config.PKI{Directory: t.TempDir()},
				Token: cluster.JoinToken{Authority: certs.Inspect(own.Certificate).Fingerprint, Secret: strings.Repeat("A", 26)},
			})
			if err == nil || !strings.Contains(err.Error(), test.says) || asked.Load() != 0 {
				t.Errorf("%v, after %d requests; want one that says %q, and none", err, asked.Load(), test.says)
			}
		})
	}
}

// TestManyJoinAtOnce: fifty machines, of which none is refused, and each is a node of its own.
func TestManyJoinAtOnce(t *testing.T) {
	a := apiservertest.New(t)
	first := newMachine(t, a)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const count = 50
	type result struct {
		node string
		err  error
	}
	results := make(chan result, count)
	for n := range count {
		e := first.Enrollment
		e.Name, e.PKI.Directory = "node-"+string(rune('a'+n%26))+string(rune('a'+n/26)), t.TempDir()
		go func() {
			member, err := install.Enroll(ctx, e)
			if err != nil {
				results <- result{err: err}
				return
			}
			results <- result{node: member.Node}
		}()
	}
	nodes := map[string]bool{}
	for range count {
		one := <-results
		if one.err != nil {
			t.Error(one.err)
		}
		nodes[one.node] = true
	}
	if len(nodes) != count {
		t.Errorf("%d machines are %d nodes", count, len(nodes))
	}
}

// TestFormerNodesAreRevoked: none of the certificates that a node ever had is good after it has
// left or was replaced, and a token does not get it another one.
func TestFormerNodesAreRevoked(t *testing.T) {
	for name, end := range map[string]func(old, next *machine){
		"replaced": func(_, next *machine) { next.Replace = true },
		"left": func(old, _ *machine) {
			for range 2 { // as if the first answer was lost
				require.NoError(old.t, install.Member{Directory: filepath.Dir(old.clusterFile())}.Forget(old.t.Context(), false))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := apiservertest.New(t)
			certificate := func(m *machine) *x509.Certificate {
				m.joins()
				c, err := certs.LoadCertificate(m.PKI.CertificateFile(config.LauncherCertificate))
				require.NoError(t, err)
				return c
			}
			list, err := certs.WatchRevocations(a.Revoked(), a.Authority.Certificate, slog.New(slog.DiscardHandler))
			require.NoError(t, err)
			old, next := newMachine(t, a), newMachine(t, a)
			had := []*x509.Certificate{certificate(old), certificate(old)}
			end(old, next)
			require.NoError(t, list.Check(certificate(next)))
			for i, c := range had {
				if err := list.Check(c); !errors.Is(err, certs.ErrRevoked) {
					t.Errorf("certificate %d of the former node: %v", i, err)
				}
			}
			old.Replace = true
			if _, err := install.Enroll(t.Context(), old.Enrollment); !errors.Is(err, cluster.ErrPermission) || !strings.Contains(err.Error(), "ciao leave --force") {
				t.Errorf("the former node joins: %v", err)
			}
		})
	}
}

// A range that the cluster no longer opens is closed by the next join, although the cluster then
// sends no list at all.
func TestJoinClosesRangesAgain(t *testing.T) {
	m := newMachine(t, apiservertest.New(t))
	member := m.joins()
	for _, allowed := range [][]string{{"10.9.0.0/16"}, nil} {
		member.Settings.Network.Allowed = allowed
		require.NoError(t, member.Save(m.clusterFile(), underlay))
		if c, err := config.Load(m.clusterFile()); err != nil || len(c.Network.Allowed) != len(allowed) {
			t.Errorf("network.allowed is %v, want %v: %v", c.Network.Allowed, allowed, err)
		}
	}
}

func TestJoinCopiesTheCPUModelIfTheClusterHasOne(t *testing.T) {
	m := newMachine(t, apiservertest.New(t))
	member := m.joins()
	for _, step := range []struct{ cluster, node string }{{"EPYC", "EPYC"}, {"", "EPYC"}, {"host", "host"}} {
		member.Settings.Launcher.CPUModel = step.cluster
		require.NoError(t, member.Save(m.clusterFile(), underlay))
		if c, err := config.Load(m.clusterFile()); err != nil || c.Launcher.CPUModel != step.node {
			t.Errorf("launcher.cpu_model is %q, want %q: %v", c.Launcher.CPUModel, step.node, err)
		}
	}
}
