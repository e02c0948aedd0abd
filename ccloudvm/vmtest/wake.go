package vmtest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/templates"
)

// wakeTiny does in a tiny guest what guestd's wake.py does where there are systemd and OpenSSH. The
// two parts of the key are where OpenSSH's format has them.
const wakeTiny = `import binascii, os
resume = settle = lambda **_: None
def wake(name, private_key, **_):
    key = binascii.a2b_base64("".join(private_key.splitlines()[1:-1]))
    with open("/etc/dropbear/dropbear_ed25519_host_key", "wb") as file:
        file.write(key[106:121] + key[157:225])
    os.system("hostname %s; killall dropbear" % name)
`

// WakeTiny lets tiny guests resume from each other's RAM until the test ends.
func WakeTiny(t *testing.T) {
	t.Helper()
	folder := t.TempDir()
	t.Setenv(templates.Variable, folder)
	require.NoError(t, os.MkdirAll(filepath.Join(folder, "ccloudvm/guestd"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(folder, "ccloudvm/guestd/wake.py"), []byte(wakeTiny), 0o600))
}
