package edge

import (
	"net"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestSocket(t *testing.T) {
	t.Chdir(t.TempDir()) // the paths of sockets are short
	const path = "member.sock"
	first := must(ListenSocket(path))
	equal(t, "mode", must(os.Stat(path)).Mode().Perm(), 0o600)
	_, err := ListenSocket(path)
	wantError(t, err, cluster.ErrConflict, "another daemon")

	first.(*net.UnixListener).SetUnlinkOnClose(false) // as after kill -9
	first.Close()
	_, err = NewClient(path).List(t.Context())
	wantError(t, err, cluster.ErrUnavailable, "is not running")
	must(ListenSocket(path)).Close()
}
