package usecase

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		return state.Certificates.Put(tx, cluster.UserCertificate{
			Serial: "1f", Name: "ann", Tenants: []string{tenant}, Expires: time.Now().UTC(),
			Key: "bbbbbbbb-0000-4000-8000-0000000000e2", Machine: "first", Issuer: "root on first",
		})
	})
}

// twoControllers share a store and a CA, and each has its own revocation list.
func twoControllers(t *testing.T) (one, other *Controller) {
	t.Helper()
	db := looptest.Open(t)
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	start := func() *Controller {
		file := filepath.Join(t.TempDir(), "revoked.pem")
		list, err := certs.WatchRevocations(file, authority.Certificate, slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		c, err := New(Config{Store: db, Authority: authority, Revocations: list, RevokedFile: file})
		require.NoError(t, err)
		return c
	}
	return start(), start()
}

func issueOperator(t *testing.T, c *Controller, name string, validFor time.Duration) (*x509.Certificate, error) {
	t.Helper()
	key, err := certs.NewKey()
	require.NoError(t, err)
	csr, err := certs.NewRequest(key)
	require.NoError(t, err)
	return c.IssueUser(t.Context(), UserRequest{Name: name, Operator: true, CSR: csr, ValidFor: validFor})
}

// The list is in the store, and so in backups, when RevokeUsers returns.
func TestRevocationByNameReachesOtherControllers(t *testing.T) {
	one, other := twoControllers(t)
	ann, err := issueOperator(t, other, "ann", 0)
	require.NoError(t, err)
	if _, err := one.RevokeUsers(t.Context(), RevokeRequest{Refs: []string{"ann"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := other.shareRevocations(t.Context()); err != nil {
		t.Fatal(err)
	}
	if shown, err := other.Certificate(t.Context(), "ann"); err != nil || !shown.Revoked || other.revocations.Check(ann) == nil {
		t.Errorf("the other controller has %+v, %v", shown, err)
	}
}

func TestFirstUseCompletesARecoveredRecord(t *testing.T) {
	c, _ := twoControllers(t)
	pair, err := c.authority.Issue(certs.User("ann", "renamed"))
	require.NoError(t, err)
	recovered := cluster.UserCertificate{Serial: pair.Certificate.SerialNumber.Text(16), Name: "ann"}
	require.NoError(t, c.update(t.Context(), func(tx store.Tx) error { return state.Certificates.Put(tx, recovered) }))
	c.NoteCertificate(t.Context(), pair.Certificate)
	got, err := c.Certificate(t.Context(), "ann")
	if err != nil || !got.Expires.Equal(pair.Certificate.NotAfter) || !slices.Equal(got.Tenants, []string{"renamed"}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestCertificateRecordsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := twoControllers(t)
		issue := func(name string, validFor time.Duration, want error) {
			t.Helper()
			if _, err := issueOperator(t, c, name, validFor); !errors.Is(err, want) {
				t.Fatalf("issuing %s: got %v, want %v", name, err, want)
			}
		}
		issue("old", time.Hour, nil)
		time.Sleep(certificateMemory + 2*time.Hour)
		issue("brief", time.Hour, nil)
		if _, err := c.Certificate(t.Context(), "old"); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("a certificate that expired a month ago: %v", err)
		}
		for first := 1; first < MaxCertificates; first += 100 {
			err := c.update(t.Context(), func(tx store.Tx) (err error) {
				for n := first; n < min(first+100, MaxCertificates); n++ {
					err = errors.Join(err, state.Certificates.Put(tx, cluster.UserCertificate{Serial: fmt.Sprintf("%x", n), Name: fmt.Sprint("user", n)}))
				}
				return err
			})
			require.NoError(t, err)
		}
		issue("one too many", 0, cluster.ErrOverQuota)
		time.Sleep(2 * time.Hour)
		issue("in place of the expired one", 0, nil)
		if _, err := c.RevokeUsers(t.Context(), RevokeRequest{Refs: []string{"user7"}}); err != nil {
			t.Fatal(err)
		}
		issue("in place of the revoked one", 0, nil)
		issue("one too many", 0, cluster.ErrOverQuota)
	})
}

func TestRevokingAMachinesKeyRevokesAllItsRenewals(t *testing.T) {
	c, _ := twoControllers(t)
	admin, err := c.authority.Issue(certs.User("admin", state.OperatorOrganization))
	require.NoError(t, err)
	renewed, err := c.authority.Renew(admin.Certificate)
	require.NoError(t, err)
	require.NoError(t, c.NoteAdmin(t.Context(), renewed, "", "first"))
	c.NoteCertificate(t.Context(), admin.Certificate) // an earlier copy of the file

	key, err := certs.NewKey()
	require.NoError(t, err)
	csr, err := certs.NewRequest(key)
	require.NoError(t, err)
	olga, err := c.IssueUser(t.Context(), UserRequest{Name: "olga", Operator: true, CSR: csr, Issuer: "admin", IssuerSerial: renewed.SerialNumber.Text(16)})
	require.NoError(t, err)

	require.NoError(t, c.RevokeIdentity(certs.KeyID(renewed).String()))
	for certificate, machine := range map[*x509.Certificate]string{admin.Certificate: "first", renewed: "first", olga: ""} {
		shown, err := c.Certificate(t.Context(), certificate.SerialNumber.Text(16))
		require.NoError(t, err)
		refused := errors.Is(c.revocations.Check(certificate), certs.ErrRevoked)
		if shown.Machine != machine || shown.Issuer != "root on first" || shown.Revoked != refused || refused != (machine != "") {
			t.Errorf("refused: %t, and listed as %+v", refused, shown)
		}
	}
}
