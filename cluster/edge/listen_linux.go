package edge

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
)

// ListenSocket listens on a Unix socket to which only the calling user can connect. It replaces the
// socket of a daemon that was killed, but not that of one that runs.
func ListenSocket(path string) (net.Listener, error) {
	if conn, err := net.Dial("unix", path); err == nil {
		_ = conn.Close()
		return nil, edgeapi.Errorf(cluster.ErrConflict, "another daemon is listening on %s; stop it first", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	config := net.ListenConfig{Control: private}
	return config.Listen(context.Background(), "unix", path)
}

// private sets the mode of an unbound socket. Linux gives it to the file, so the file is never open
// to others.
func private(_, _ string, raw syscall.RawConn) error {
	var chmodErr error
	err := raw.Control(func(fd uintptr) { chmodErr = syscall.Fchmod(int(fd), 0o600) })
	return errors.Join(err, chmodErr)
}
