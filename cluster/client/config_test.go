package client_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/cluster/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/client"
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
				if err != nil {
					t.Fatal(err)
				}
				saved := filepath.Join(t.TempDir(), "saved")
				if err := os.WriteFile(saved, encode(string(text)), 0o600); err != nil {
					t.Fatal(err)
				}
				return saved
			}
			c, err := client.New(client.Config{Controller: a.Address, Certificate: again(a.Tenant(apiservertest.Blue)), CA: again(a.CA())})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Workloads(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}
