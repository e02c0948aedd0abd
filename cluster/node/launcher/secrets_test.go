package launcher_test

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// TestSecretsOnTheNode follows a secret through a restart, a reboot under another leader, a stop,
// a rotation and a delete.
func TestSecretsOnTheNode(t *testing.T) {
	require.Root(t)
	w := newWorld(t)
	n := w.node()
	mark := "ciaotest-" + n.id.String()
	store, boot := launcher.NewSecretStore(mark), "first"
	t.Cleanup(func() { require.NoError(t, store.Remove()) })
	var leader, value atomic.Value
	leader.Store("one:1")
	value.Store("hunter2")
	n.config = func(c *launcher.Config) {
		c.SecretStore, c.Boot = store, boot
		c.Secrets = func(_ context.Context, controller, _ string) (map[string][]byte, error) {
			if controller != leader.Load() {
				return nil, cluster.ErrUnavailable
			}
			return map[string][]byte{"key": []byte(value.Load().(string)), "../unasked": nil}, nil
		}
	}
	start := newStart(1)
	start.Spec.Secrets, start.Spec.OnExit, start.SecretsAt = []string{"key"}, cluster.RestartAlways, "one:1"
	start.Spec.SecretTargets = map[string]string{"/run/secrets/key": "key", "/etc/key": "key"}
	id, node := start.Instance, n.id.String()
	directory := filepath.Join("/run/ciao-secrets", mark)
	has := func(when, want string) {
		t.Helper()
		if got, _ := os.ReadFile(filepath.Join(directory, id, "values/key")); string(got) != want {
			t.Fatalf("%s the secret is %q, want %q", when, got, want)
		}
		if got, err := os.ReadFile(filepath.Join(directory, id, "values.0")); err != nil || string(got) != want {
			t.Fatalf("%s the source of its mount is %q, %v, want %q", when, got, err, want)
		}
	}
	n.run()
	w.send(ssntp.Start, node, start)
	w.becomes(id, cluster.Active)
	has("at first", "hunter2")

	leader.Store("two:1")
	n.stop()
	require.NoError(t, os.Mkdir(filepath.Join(directory, "stray"), 0o700))
	require.NoError(t, n.driver.end(id, 1, false))
	n.run()
	w.eventually("a restart without a controller", func() bool { return w.states[id].State == cluster.Active && w.states[id].Restarts == 1 })

	n.stop()
	if entries, _ := os.ReadDir(directory); len(entries) != 1 {
		t.Errorf("the store has %v, want only the instance", entries)
	}
	require.NoError(t, store.Remove())
	require.NoError(t, n.driver.end(id, 0, true))
	boot = "second"
	n.run()
	w.eventually("it to wait", func() bool { return strings.HasPrefix(w.states[id].Reason, "waits for a controller") })
	w.send(ssntp.RequestInventory, node, payload.RequestInventory{Controller: "two:1"})
	w.becomes(id, cluster.Active)
	has("after a reboot", "hunter2")

	w.send(ssntp.Stop, node, payload.Stop{Instance: id, Generation: 1})
	w.becomes(id, cluster.Stopped)
	has("after a stop", "")
	source, err := os.Open(filepath.Join(directory, id, "values.0"))
	require.NoError(t, err)
	defer source.Close()
	w.send(ssntp.Stop, node, payload.Stop{Instance: id, Generation: 2})
	w.eventually("the second stop", func() bool { return w.states[id].Generation == 2 })
	if info, err := source.Stat(); err != nil || info.Sys().(*syscall.Stat_t).Nlink == 0 {
		t.Errorf("the source of its mount was replaced while it was stopped: %v", err)
	}
	value.Store("hunter3")
	start.Generation, start.SecretsAt = 3, "two:1"
	w.send(ssntp.Start, node, start)
	w.becomes(id, cluster.Active)
	has("in the next generation", "hunter3")
	require.NoError(t, filepath.WalkDir(n.dir, func(path string, _ fs.DirEntry, _ error) error {
		if content, _ := os.ReadFile(path); strings.Contains(string(content), "hunter") {
			t.Errorf("%s holds the secret", path)
		}
		return nil
	}))

	w.send(ssntp.Delete, node, payload.Delete{Instance: id, Generation: 3})
	w.becomes(id, cluster.Gone)
	if entries, _ := os.ReadDir(directory); len(entries) != 0 {
		t.Errorf("the store still has %v", entries)
	}
}
