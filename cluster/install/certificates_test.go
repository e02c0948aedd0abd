package install

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// TestCertificateRenewal simulates a year in which certificates are looked at now and then.
func TestCertificateRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, err := certs.NewAuthority("test", 0)
		require.NoError(t, err)
		pki := config.PKI{Directory: t.TempDir()}
		now := func() certs.Summary {
			t.Helper()
			subject := func() certs.Subject { return certs.Node(ssntp.NewID(), ssntp.RoleScheduler, "127.0.0.1") }
			require.NoError(t, Issue(authority, pki, config.SchedulerCertificate, subject))
			pair, err := certs.Load(pki.CertificateFile(config.SchedulerCertificate), pki.KeyFile(config.SchedulerCertificate))
			require.NoError(t, err)
			return certs.Inspect(pair.Certificate)
		}
		first := now()
		time.Sleep(certs.LeafLifetime / 2)
		if young := now(); young.Serial != first.Serial {
			t.Error("a certificate was replaced in the middle of its life")
		}
		time.Sleep(certs.LeafLifetime / 3)
		next := now()
		if next.Serial == first.Serial || !next.NotAfter.After(first.NotAfter) {
			t.Errorf("an old certificate is kept: %v", next)
		}
		if difference := cmp.Diff(first.Identity, next.Identity) + cmp.Diff(first.Names, next.Names); difference != "" {
			t.Errorf("its successor says something else:\n%s", difference)
		}
	})
}

// TestIssueAgain: after a crash between a new key and its certificate, and with another authority.
func TestIssueAgain(t *testing.T) {
	pki := config.PKI{Directory: t.TempDir()}
	authority, err := Authority(pki, "test")
	require.NoError(t, err)
	if again, err := Authority(pki, "other"); err != nil || !again.Certificate.Equal(authority.Certificate) {
		t.Errorf("the authority did not stay: %v", err)
	}
	id := ssntp.NewID()
	issue := func() {
		t.Helper()
		require.NoError(t, Issue(authority, pki, "scheduler", func() certs.Subject { return certs.Node(id, ssntp.RoleScheduler, "a.test") }))
		pair, err := certs.Load(pki.CertificateFile("scheduler"), pki.KeyFile("scheduler"))
		require.NoError(t, err)
		if identity, err := ssntp.IdentityOf(pair.Certificate); err != nil || identity.ID != id {
			t.Errorf("it is %v, %v", identity, err)
		}
	}
	issue()
	key, err := certs.NewKey()
	require.NoError(t, err)
	require.NoError(t, certs.SaveKey(pki.KeyFile("scheduler"), key))
	issue()
	if authority, err = certs.NewAuthority("restored", 0); err != nil {
		t.Fatal(err)
	}
	issue()
	if c, err := certs.LoadCertificate(pki.CertificateFile("scheduler")); err != nil || authority.Check(c) != nil {
		t.Errorf("after another authority was restored the certificate is %v, %v", c, err)
	}
	require.NoError(t, os.Remove(pki.CAKeyFile()))
	if _, err := Authority(pki, "test"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the authority of others was replaced: %v", err)
	}
}

// TestFoundAgain: certificates get the names that are new and keep the others, and every daemon
// stays who it is.
func TestFoundAgain(t *testing.T) {
	m := Member{t.TempDir()}
	found := func(address string, apiNames ...string) map[string]certs.Summary {
		t.Helper()
		_, err := WriteClusterFile(m.ClusterFile(), fmt.Sprintf(`api_version: ciao/v1
name: test
pki: {directory: %[1]s/pki}
scheduler: {addresses: ['%[2]s:8888']}
controller: {address: '%[2]s:8889', directory: %[1]s/controller}
network: {underlay: lo}
`, m.Directory, address))
		require.NoError(t, err)
		_, err = m.Found(apiNames...)
		require.NoError(t, err)
		all := map[string]certs.Summary{}
		for _, name := range []string{config.SchedulerCertificate, config.APICertificate, config.LauncherCertificate} {
			certificate, err := certs.LoadCertificate(m.PKI().CertificateFile(name))
			require.NoError(t, err)
			all[name] = certs.Inspect(certificate)
		}
		return all
	}
	first, moved := found("127.9.0.1", "a.test"), found("127.9.0.2", "b.test")
	for name, now := range found("127.9.0.2") {
		if now.Identity != first[name].Identity || now.Serial != moved[name].Serial {
			t.Errorf("%s was %v, then %v, and is %v", name, first[name], moved[name], now)
		}
	}
	for name, wanted := range map[string][]string{config.SchedulerCertificate: {"127.9.0.2"}, config.APICertificate: {"localhost", "127.9.0.2", "a.test", "b.test"}} {
		for _, one := range wanted {
			if !slices.Contains(moved[name].Names, one) {
				t.Errorf("%s is for %v, not for %s", name, moved[name].Names, one)
			}
		}
	}
}

func TestOnlyAControllerReplacesItsRevokedAdmin(t *testing.T) {
	m := Machine{Root: t.TempDir()}
	require.NoError(t, os.MkdirAll(m.pki().Directory, 0o755))
	settings, err := WriteClusterFile(m.ClusterFile(), fmt.Sprintf(`api_version: ciao/v1
name: test
pki: {directory: %s}
scheduler: {addresses: ['127.0.0.1:1']}
controller: {address: '127.0.0.1:2', directory: %s}
network: {underlay: lo}
`, m.pki().Directory, m.state("controller")))
	require.NoError(t, err)
	authority, err := m.certify()
	require.NoError(t, err)
	load := func(file string) *x509.Certificate {
		certificate, err := certs.LoadCertificate(file)
		require.NoError(t, err)
		return certificate
	}
	replacedAfterRevoking := func(files ...string) bool {
		before := load(m.AdminFile())
		for _, file := range files {
			require.NoError(t, authority.Revoke(settings.PKI.Revoked, load(file).SerialNumber))
		}
		_, err := m.certify()
		require.NoError(t, err)
		return certs.KeyID(load(m.AdminFile())) != certs.KeyID(before)
	}
	if replacedAfterRevoking() {
		t.Error("a valid admin.pem was replaced")
	}
	if !replacedAfterRevoking(m.AdminFile()) {
		t.Error("root stays locked out")
	}
	if replacedAfterRevoking(m.AdminFile(), m.pki().CertificateFile(config.ControllerCertificate)) {
		t.Error("a former controller has regained access")
	}
}

// A demotion revokes the certificate with which root on that machine waits for it.
func TestWaitsEndWhenTheDemotionRevokesTheCaller(t *testing.T) {
	a := apiservertest.NewPromotable(t)
	file := a.Operator()
	admin, err := certs.LoadCertificate(file)
	require.NoError(t, err)
	root, node := a.Client(file), apiservertest.Machines[2]

	require.NoError(t, a.Authority.Revoke(a.Revoked(), admin.SerialNumber))
	if Demote(t.Context(), root, node) == nil {
		t.Error("a revocation by an operator counts as a demotion")
	}
	require.NoError(t, a.Authority.RevokeNode(a.Revoked(), certs.KeyID(admin)))
	require.NoError(t, Demote(t.Context(), root, node))
	_, err = root.AwaitDemotion(t.Context(), api.Controller{ID: node}, func(api.Controller) {})
	require.NoError(t, err)
}
