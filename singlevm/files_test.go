package singlevm

import (
	"os"
	"path/filepath"
	"testing"
)

func TestNumbered(t *testing.T) {
	for _, c := range []struct {
		hostname string
		number   int
		want     string
	}{{"box", 1, "box"}, {"box", 2, "box-2"}, {"Box.Example.com", 1, "Box.Example.com"}, {"Box.Example.com", 12, "Box-12.Example.com"}} {
		if got := numbered(c.hostname, c.number); got != c.want {
			t.Errorf("node %d of %s is %s", c.number, c.hostname, got)
		}
	}
}

func TestSetupKeepsTheSectionWeb(t *testing.T) {
	const web = "web:\n  url: https://a\n\n# mine\n  oidc: {issuer: 'https://b'}"
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	for _, text := range []string{"name: a\n" + web, "name: a\n" + web + "\nstorage:\n  ceph: {}\n"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := webSection(file); got != web+"\n" {
			t.Errorf("of %q it keeps %q", text, got)
		}
	}
}
