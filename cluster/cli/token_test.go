package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestTokens(t *testing.T) {
	parallel(t)
	a := start(t)
	text := strings.TrimSpace(works(t, "create", "token", "--valid-for", "1h", "-f", "{{.token}}"))
	token, err := cluster.ParseJoinToken(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, shown := range []string{works(t, "list", "tokens", "-o", "json"), works(t, "show", "token", text), works(t, "list", "tokens"), works(t, "list", "events", "--admin", "-o", "json")} {
		if !strings.Contains(shown, token.ID()) || strings.Contains(shown, token.Secret) {
			t.Errorf("want the id and not the secret in %s", shown)
		}
	}
	if out := works(t, "list", "tokens"); !strings.Contains(out, "59m") {
		t.Errorf("it does not say how long it is valid: %s", out)
	}
	if out := works(t, "create", "token"); !strings.Contains(out, "sudo ciao join "+a.Address+" ciao1.") {
		t.Errorf("it does not say what to type on the new machine: %s", out)
	}
	refuses(t, 2, []string{"create", "token", "--valid-for", "0s"}, "--valid-for")
	refuses(t, 2, []string{"create", "token", "--valid-for", "1s"}, "valid_for", "must be from 1m0s")
	works(t, "delete", "token", text)
	refuses(t, 3, []string{"delete", "token", text}, "ciao list tokens")
	setenv(t, client.EnvAdminCert, a.Tenant(apiservertest.Blue))
	refuses(t, 5, []string{"create", "token"}, client.EnvAdminCert)
}

func TestCreateCertificate(t *testing.T) {
	start(t)
	t.Chdir(t.TempDir())
	if out := works(t, "create", "certificate", "ann", "--tenant", "green", "-f", "{{.file}} {{join \",\" .tenants}}"); out != "ann.pem "+apiservertest.Green+"\n" {
		t.Errorf("it says %q", out)
	}
	if info, err := os.Stat("ann.pem"); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	refuses(t, 4, []string{"create", "certificate", "ann", "--tenant", "green"}, "ann.pem already exists", "--file")
	refuses(t, 3, []string{"create", "certificate", "bob", "--tenant", "gren"}, "did you mean green")
	refuses(t, 2, []string{"create", "certificate", "a/b", "--tenant", "green"}, "--file")
	t.Setenv(client.EnvTenant, "")
	refuses(t, 2, []string{"create", "certificate", "bob"}, "--tenant NAME, or --operator")
	root := filepath.Join(t.TempDir(), "root.pem")
	works(t, "create", "certificate", "Root of all", "--operator", "--file", root, "--valid-for", "720h")

	t.Setenv(client.EnvClientCert, "ann.pem")
	if tenants := works(t, "list", "tenants", "-f", "{{.name}}"); !strings.Contains(tenants, "green") {
		t.Errorf("an operator sees %q", tenants)
	}
	t.Setenv(client.EnvAdminCert, "")
	if tenants := works(t, "list", "tenants", "-f", "{{.name}}"); tenants != "green\n" {
		t.Errorf("ann may act for %q", tenants)
	}
	t.Setenv(client.EnvAdminCert, root)
	works(t, "create", "tenant", "violet")
}

// TestBackupWithKeys: what a lost machine had of the authority comes back with the store.
func TestBackupWithKeys(t *testing.T) {
	parallel(t)
	a := start(t)
	machine := func(name string) (file, pki string) {
		directory := t.TempDir()
		file, pki = filepath.Join(directory, "cluster.yaml"), filepath.Join(directory, "pki")
		text := "api_version: ciao/v1\nname: " + name + "\npki: {directory: " + pki + "}\nscheduler: {addresses: ['127.0.0.1:8888']}\nnetwork: {underlay: ciao_br}\ncontroller: {directory: " + directory + "/controller}\n"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file, pki
	}
	own, pki := machine("test")
	directory := t.TempDir()
	name := filepath.Join(directory, "b")
	refuses(t, 3, []string{"store", "backup", "--keys", name, "--config", own}, "which is the controller")
	if err := os.Mkdir(pki, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := a.Authority.Save(pki+"/ca.pem", pki+"/ca-key.pem"); err != nil {
		t.Fatal(err)
	}
	if found := decode[map[string]any](t, works(t, "store", "backup", "--keys", name, "--config", own, "-o", "json")); found["keys"] != true {
		t.Errorf("the backup has %v", found)
	}
	stranger, _ := machine("stranger")
	refuses(t, 4, []string{"store", "backup", "--keys", name + "2", "--config", stranger}, "is of cluster test", "--config")
	if left, err := os.ReadDir(directory); err != nil || len(left) != 1 {
		t.Errorf("there are %v, %v", left, err)
	}

	second, pki2 := machine("test")
	works(t, "store", "restore", name, "--config", second)
	for file, mode := range map[string]os.FileMode{"/ca.pem": 0o644, "/ca-key.pem": 0o600} {
		want, err := os.ReadFile(pki + file)
		if err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(pki2 + file)
		if err != nil || string(got) != string(want) {
			t.Errorf("%s is %s%v", file, got, err)
		}
		if info, err := os.Stat(pki2 + file); err != nil || info.Mode() != mode {
			t.Errorf("%s: %v, %v", file, info, err)
		}
	}
	again := filepath.Join(directory, "again")
	if found := decode[map[string]any](t, works(t, "store", "backup", "--stopped", "--keys", again, "--config", second, "-o", "json")); found["keys"] != true {
		t.Errorf("the backup of the stopped controller has %v", found)
	}
	other, _ := newAuthority(t)
	if err := other.Save(pki2+"/ca.pem", pki2+"/ca-key.pem"); err != nil {
		t.Fatal(err)
	}
	refuses(t, 4, []string{"store", "restore", name, "--config", second}, "is not the backup's CA", "--force")
	works(t, "store", "restore", name, "--force", "--config", second)
	if _, err := os.Stat(pki2 + "/ca-key.pem.replaced"); err != nil {
		t.Errorf("the other key was not kept: %v", err)
	}
}
