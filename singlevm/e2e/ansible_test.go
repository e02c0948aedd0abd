package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// TestMachineAnsible runs examples/ansible against a Debian VM, as its page describes.
//
//test:slots 3
func TestMachineAnsible(t *testing.T) {
	require.Slow(t)
	require.Command(t, "ansible-playbook", "ssh")
	if require.RanOnOwnMachine(t, debianInCache) {
		return
	}
	const page = "docs/use/ansible.md"
	text, err := os.ReadFile("../../" + page)
	require.NoError(t, err)
	script, _, err := machinetest.PageCommands(string(text), t.Name())
	require.NoError(t, err)
	checks, err := os.ReadFile("testdata/ansible.sh")
	require.NoError(t, err)

	// ssh ignores HOME. These arguments also turn off shared connections, which skip the key check.
	known := filepath.Join(t.TempDir(), "known_hosts")
	t.Setenv("KNOWN_HOSTS", known)
	t.Setenv("ANSIBLE_SSH_ARGS", "-F /dev/null -o UserKnownHostsFile="+known)
	t.Setenv("LC_ALL", "C.UTF-8") // Ansible requires UTF-8
	m := newMachine(t)
	m.must("setup", "--full")
	typed(t, m.programs, "testdata/manual.sh", page, script+"\n"+string(checks))
}
