package bat

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}

// found writes a cluster file, and a new CA's certificate both as the CA and as the operator's.
func found(t *testing.T, directory, ca, operator string) {
	t.Helper()
	write(t, directory+"/cluster.yaml", fmt.Sprintf(`api_version: ciao/v1
name: lab
time_scale: 4
pki: {directory: %s/pki}
controller: {address: "first:8889"}
scheduler: {addresses: ["198.51.100.1:8888"]}
network: {underlay: ciao_br}
`, directory))
	authority, err := certs.NewAuthority("lab", time.Hour)
	require.NoError(t, err)
	for _, file := range []string{ca, operator} {
		write(t, file, "")
		require.NoError(t, certs.SaveCertificate(file, authority.Certificate))
	}
}

func TestFindAccess(t *testing.T) {
	empty, single, first := t.TempDir(), t.TempDir(), t.TempDir()
	admin, pki := single+"/users/admin.pem", config.PKI{Directory: first + "/pki"}
	found(t, single, single+"/users/ca.pem", admin)
	found(t, first, pki.CAFile(), pki.AdminFile())
	for _, user := range []string{"green", "blue"} {
		write(t, single+"/users/"+user+".env", fmt.Sprintf(`export CIAO_CONTROLLER=198.51.100.1
export CIAO_CLIENT_CERT_FILE=/u/%s.pem
export CIAO_ADMIN_CLIENT_CERT_FILE=%s
export CIAO_CA_CERT_FILE='/u/our ca.pem'
export CIAO_TENANT_ID=id-%[1]s
`, user, admin))
	}
	t.Setenv("XDG_CONFIG_HOME", empty)
	defer func(real string) { machineDirectory = real }(machineDirectory)
	const idle = 5 * time.Minute
	for _, test := range []struct {
		name              string
		environment       map[string]string
		singlevm, machine string
		want              Access
		fails             string
	}{
		{"nothing", nil, empty, empty, Access{}, "there is no cluster to test"},
		{"singlevm", nil, single, first, Access{
			Controller: "198.51.100.1", CA: "/u/our ca.pem", Operator: admin, Directory: single, PKI: single + "/pki", TimeScale: 4, CNCIIdle: idle,
			Users: []User{{"/u/blue.pem", "id-blue", ""}, {"/u/green.pem", "id-green", ""}},
		}, ""},
		{"ciao init", nil, empty, first, Access{
			Controller: "first:8889", CA: pki.CAFile(), Operator: pki.AdminFile(), PKI: pki.Directory, TimeScale: 4, CNCIIdle: idle,
		}, ""},
		{"variables for singlevm", map[string]string{"CIAO_CONTROLLER": "c", "CIAO_ADMIN_CLIENT_CERT_FILE": admin}, single, empty, Access{
			Controller: "c", Operator: admin, Directory: single, PKI: single + "/pki", TimeScale: 4, CNCIIdle: idle,
		}, ""},
		// Otherwise the tests would kill the daemons of the local cluster.
		{"variables for another cluster", map[string]string{
			"CIAO_CONTROLLER": "198.51.100.1", "CIAO_CLIENT_CERT_FILE": "u.pem", "CIAO_ADMIN_CLIENT_CERT_FILE": pki.AdminFile(), "CIAO_CA_CERT_FILE": "ca.pem", "CIAO_TENANT_ID": "t",
		}, single, empty, Access{Controller: "198.51.100.1", CA: "ca.pem", Operator: pki.AdminFile(), TimeScale: 1, Users: []User{{"u.pem", "t", ""}}}, ""},
		{"no operator", map[string]string{"CIAO_CONTROLLER": "c", "CIAO_CLIENT_CERT_FILE": "u.pem"}, single, empty, Access{}, "CIAO_ADMIN_CLIENT_CERT_FILE"},
		{"no controller", map[string]string{"CIAO_ADMIN_CLIENT_CERT_FILE": "a.pem"}, single, empty, Access{}, "CIAO_CONTROLLER"},
	} {
		t.Run(test.name, func(t *testing.T) {
			machineDirectory = test.machine
			got, err := FindAccess(client.Selection{Getenv: func(name string) string { return test.environment[name] }}, test.singlevm)
			if test.fails != "" {
				if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), test.fails) {
					t.Errorf("error = %v, want one of class invalid with %q", err, test.fails)
				}
				return
			}
			if diff := cmp.Diff(test.want, got); err != nil || diff != "" {
				t.Errorf("error %v, access (-want +got):\n%s", err, diff)
			}
		})
	}
}

func TestFindAccessUsesTheCurrentContext(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	a := apiservertest.New(t)
	login, err := client.LoadLogin(a.Operator())
	require.NoError(t, err)
	login.Controller = a.Address
	contexts, err := client.UserContexts()
	require.NoError(t, err)
	_, err = contexts.Save(t.Context(), "staging", login, false)
	require.NoError(t, errors.Join(err, contexts.Use(t.Context(), "staging")))
	got, err := FindAccess(client.Selection{Getenv: func(string) string { return "" }}, t.TempDir())
	if err != nil || got.Context != "staging" || got.Controller != a.Address || got.Operator != contexts.File("staging") {
		t.Errorf("access %+v, %v", got, err)
	}
}

func TestAccessAsText(t *testing.T) {
	a := apiservertest.New(t)
	environment := map[string]string{client.EnvController: a.Address}
	for name, file := range map[string]string{client.EnvAdminCertText: a.Operator(), client.EnvClientCertText: a.Tenant(apiservertest.Blue), client.EnvCAText: a.CA()} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		environment[name] = base64.StdEncoding.EncodeToString(text)
	}
	access, err := FindAccess(client.Selection{Getenv: func(name string) string { return environment[name] }}, t.TempDir())
	require.NoError(t, err)
	c, err := Connect(t.Context(), Config{Access: access, Image: "box"})
	require.NoError(t, err)
	defer c.Close()
	if version := c.controllerVersion(t.Context()); version == unknown || !c.trusts(a.CA()) || !c.Users[0].ofOneTenant() {
		t.Errorf("the certificates were not recognized; the controller's version is %s", version)
	}
}
