package cli_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/cli"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// TestRevokeCertificate revokes certificates by file and by serial number, and checks that refused
// requests do not change the list.
func TestRevokeCertificate(t *testing.T) {
	nobody(t)
	authority, issue := newAuthority(t)
	file, pki := machineWithCA(t, authority)
	directory := pki.Directory
	byFile, bySerial, kept := issue(), issue(), issue()
	name := filepath.Join(directory, "ann.pem")
	if err := certs.SaveCertificate(name, byFile.Certificate); err != nil {
		t.Fatal(err)
	}
	works(t, "revoke", "certificate", "--config", file, name, fmt.Sprintf("%X", bySerial.Certificate.SerialNumber))
	list, err := certs.WatchRevocations(pki.Revoked, authority.Certificate, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	for pair, want := range map[*certs.Pair]bool{byFile: true, bySerial: true, kept: false} {
		if err := list.Check(pair.Certificate); errors.Is(err, certs.ErrRevoked) != want {
			t.Errorf("revoked: %v, want %v", err, want)
		}
	}
	_, issueOther := newAuthority(t)
	foreign := filepath.Join(directory, "foreign.pem")
	if err := certs.SaveCertificate(foreign, issueOther().Certificate); err != nil {
		t.Fatal(err)
	}
	for argument, says := range map[string]string{
		pki.CAFile(): "is an authority", foreign: "not issued by this cluster's authority", "xyz": "neither the file", "0": "neither the file",
	} {
		refuses(t, 2, []string{"revoke", "certificate", "--config", file, argument}, says)
	}

	// Without --config, the local CA revokes a serial number unless another cluster is selected.
	t.Setenv(cli.EnvConfig, file)
	serial := kept.Certificate.SerialNumber.Text(16)
	become(t, apiservertest.New(t))
	refuses(t, 3, []string{"revoke", "certificate", serial}, "ciao list certificates")
	refuses(t, 2, []string{"revoke", "certificate", serial, "--config", file, "--context", "other"}, "give only one")
	works(t, "revoke", "certificate", name) // a file shows its cluster
	t.Setenv(client.EnvCA, "")              // as if the other API had a public CA
	refuses(t, 5, []string{"revoke", "certificate", serial}, "no certificate that you trust")
	if list.Check(kept.Certificate) != nil {
		t.Error("the local CA revoked a serial number of another cluster")
	}
	nobody(t)
	works(t, "revoke", "certificate", serial)
	if list.Check(kept.Certificate) == nil {
		t.Error("the local CA did not revoke it")
	}
}

func TestRevokeNameThatLooksLikeASerialNumber(t *testing.T) {
	t.Chdir(t.TempDir())
	file, _ := machineWithCA(t, start(t).Authority)
	t.Setenv(cli.EnvConfig, file)
	works(t, "create", "certificate", "1234", "--tenant", "blue")
	works(t, "revoke", "certificate", "1234")
	prints(t, "show certificate 1234", "{{.revoked}}", "true")
	if s := ciao(t, "revoke", "certificate", "AB12"); s.code != 0 || !strings.Contains(s.err, "AB12 was taken as a serial number") {
		t.Errorf("a short serial number: %+v", s)
	}
}

// machineWithCA writes the cluster file of a machine that has a CA's key.
func machineWithCA(t *testing.T, authority *certs.Authority) (file string, pki config.PKI) {
	t.Helper()
	directory := t.TempDir()
	pki = config.PKI{Directory: directory, Revoked: filepath.Join(directory, "revoked.pem")}
	if err := authority.Save(pki.CAFile(), pki.CAKeyFile()); err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(directory, "cluster.yaml")
	text := "api_version: ciao/v1\nname: test\npki: {directory: " + directory + "}\nscheduler: {addresses: ['127.0.0.1:8888']}\nnetwork: {underlay: lo}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file, pki
}

func newAuthority(t *testing.T) (*certs.Authority, func() *certs.Pair) {
	t.Helper()
	authority, err := certs.NewAuthority("test", 0)
	if err != nil {
		t.Fatal(err)
	}
	return authority, func() *certs.Pair {
		pair, err := authority.Issue(certs.User("ann", "t"))
		if err != nil {
			t.Fatal(err)
		}
		return pair
	}
}
