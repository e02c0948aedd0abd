package vm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

// configuredChecks prints what a guest has got from configured.
const configuredChecks = `. /etc/environment; echo "got $A|$B|$(stat -c %a "/srv/it's/\$(id)")|$(cat /srv/it*/*)|$(cat /run/secrets/key)|$(grep -c '/run/secrets tmpfs ro' /proc/mounts)"`

// configured gives an instance variables, a file and a secret, and returns what configuredChecks
// must print.
func configured(t *testing.T, instance *driver.Instance) (want string) {
	instance.Secrets, instance.Spec.Secrets = t.TempDir(), []string{"key"}
	require.NoError(t, os.WriteFile(filepath.Join(instance.Secrets, "key"), []byte("hunter2"), 0o444))
	instance.Spec.Environment = map[string]string{"A": `$(id) "x"`, "B": "it's"}
	instance.Spec.Files = []cluster.File{{Target: "/srv/it's/$(id)", Content: "text", Mode: "0640"}}
	return `got $(id) "x"|it's|640|text|hunter2|1`
}

// TestTinyIsConfigured: the setup comes before the user's own bootcmd. In the next boot the secrets
// are there again, and a file that was edited stays.
func TestTinyIsConfigured(t *testing.T) {
	require.Slow(t)
	b := newBench(t)
	instance := b.instance()
	want := configured(t, &instance)
	instance.Spec.Requirements.MemoryMiB, instance.Spec.Image, instance.Image = 128, "tiny", tinyImage(t)
	instance.Spec.CloudInit = "#cloud-config\nbootcmd:\n- |\n  " + configuredChecks + "\nruncmd:\n- for f in /srv/it*/*; do echo edited >\"$f\"; done; sync; reboot -f\n"
	require.NoError(t, b.Driver.Create(t.Context(), instance, nil))
	b.begin(t, instance)
	b.says(t, instance.ID, want)
	b.says(t, instance.ID, strings.Replace(want, "text", "edited", 1))
	seed, err := os.ReadFile(b.carrier(instance.ID).File(seedFile))
	if err != nil || strings.Contains(string(seed), "hunter2") {
		t.Errorf("the seed holds the secret, or cannot be read: %v", err)
	}
}
