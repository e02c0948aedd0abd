package singlevm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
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

// A changed cluster file restarts every daemon and CNCI.
func TestAddingANodeKeepsTheClusterFile(t *testing.T) {
	directory := t.TempDir()
	setup, err := New(Config{Directory: directory, TimeScale: 3, Docker: "unix://" + directory + "/docker.sock"})
	require.NoError(t, err)
	first := Node{setup.layout, 1}
	require.NoError(t, setup.writeClusterFile(first))
	before, err := os.ReadFile(setup.layout.ClusterFile())
	require.NoError(t, err)
	before = append(before, "# not what setup would write now\n"...)
	require.NoError(t, os.WriteFile(setup.layout.ClusterFile(), before, 0o600))

	add, err := New(Config{Directory: directory})
	require.NoError(t, err)
	require.NoError(t, add.keepSettings())
	require.NoError(t, add.writeClusterFile(first))
	second := Node{add.layout, 2}
	require.NoError(t, add.writeClusterFile(second))
	if text, _ := os.ReadFile(second.member().ClusterFile()); !strings.Contains(string(text), "time_scale: 3") || !strings.Contains(string(text), directory+"/docker.sock") {
		t.Errorf("the new node has\n%s", text)
	}
	if after, _ := os.ReadFile(setup.layout.ClusterFile()); string(after) != string(before) {
		t.Errorf("it was\n%s\nand is\n%s", before, after)
	}
}

func TestSetupKeepsTheSectionWeb(t *testing.T) {
	const web = "web:\n  url: https://a\n\n# mine\n  oidc: {issuer: 'https://b'}"
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	for _, text := range []string{"name: a\n" + web, "name: a\n" + web + "\nstorage:\n  ceph: {}\n"} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		if got := keptSection(file, webLines); got != web+"\n" {
			t.Errorf("of %q it keeps %q", text, got)
		}
	}
}

func TestSetupKeepsTheSectionIngress(t *testing.T) {
	directory := t.TempDir()
	setup, err := New(Config{Directory: directory, TimeScale: 1, Docker: "unix://" + directory + "/docker.sock"})
	require.NoError(t, err)
	first := Node{setup.layout, 1}
	require.NoError(t, setup.writeClusterFile(first))
	text, err := setup.clusterFileText(first)
	require.NoError(t, err)
	text += "ingress:\n  dns_hook: /usr/local/bin/hook\n"
	require.NoError(t, os.WriteFile(setup.layout.ClusterFile(), []byte(text), 0o600))
	if again, err := setup.clusterFileText(first); again != text {
		t.Errorf("it was\n%s\nand becomes\n%s%v", text, again, err)
	}
}
