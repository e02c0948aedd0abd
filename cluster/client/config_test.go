package client_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// Editors put a byte-order mark before certificates, and redirecting a command's output in some
// shells makes UTF-16 of them.
func TestCertificatesInOtherEncodings(t *testing.T) {
	a := apiservertest.New(t)
	for name, encode := range map[string]func(string) []byte{
		"a byte-order mark": func(text string) []byte { return []byte("\ufeff" + text) },
		"UTF-16":            inUTF16,
	} {
		t.Run(name, func(t *testing.T) {
			again := func(path string) string {
				text, err := os.ReadFile(path)
				require.NoError(t, err)
				saved := filepath.Join(t.TempDir(), "saved")
				require.NoError(t, os.WriteFile(saved, encode(string(text)), 0o600))
				return saved
			}
			c, err := client.New(client.Config{Controller: a.Address, Certificate: again(a.Tenant(apiservertest.Blue)), CA: again(a.CA())})
			require.NoError(t, err)
			defer c.Close()
			if _, err := c.Workloads(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestErrorsOmitMisplacedSecrets(t *testing.T) {
	const secret, host = "TOPSECRETTOPSECRET", "127.0.0.1:1"
	const key = "-----BEGIN PRIVATE KEY-----\n" + secret + "\n-----END PRIVATE KEY-----"
	for config, want := range map[client.Config]string{
		{Certificate: key}:                                             client.EnvClientCert + " must be a path",
		{Controller: host, APIKey: "k", CA: key}:                       client.EnvCA + " must be a path",
		{Controller: host, APIKey: "k", Tenant: "ciao_key_" + secret}:  client.EnvTenant,
		{Controller: "ciao_key_" + secret, APIKey: "k"}:                client.EnvController,
		{Controller: "http://ann:" + secret + "@" + host, APIKey: "k"}: client.EnvController,
	} {
		if _, err := client.New(config); err == nil || strings.Contains(err.Error(), secret) || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q without the secret", config, err, want)
		}
	}
}

func TestMissingCAIsNamed(t *testing.T) {
	c, err := client.New(client.Config{Controller: apiservertest.New(t).Address, APIKey: "k"})
	require.NoError(t, err)
	defer c.Close()
	_, err = c.Caller(t.Context())
	wants(t, err, cluster.ErrPermission, client.EnvCAText, "empty or unset")
}
