package qemu

import (
	"context"
	"os"
)

// ConnectMirror opens the export of a disk on an NBD server as the target of [Monitor.RunMirror].
// socket is connected to that server, and the caller closes it. QEMU may stand still while the
// server does not answer; closing the other end of the socket frees it, and fails the mirror.
// Always call [Monitor.DropMirrors] afterwards.
func (m *Monitor) ConnectMirror(ctx context.Context, disk string, socket *os.File) error {
	id := mirrorPrefix + disk
	return m.executeNamed(ctx, id, socket, "blockdev-add", map[string]any{
		"driver": "nbd", "node-name": id, "server": map[string]any{"type": "fd", "str": id}, "export": disk,
		"discard": "unmap", "detect-zeroes": "unmap",
	})
}

// ServeDisks starts an NBD server on a listening socket, which the caller closes. Its clients can
// write to the disks.
func (m *Monitor) ServeDisks(ctx context.Context, listener *os.File, disks []string) error {
	const name = "nbd"
	address := map[string]any{"type": "fd", "data": map[string]any{"str": name}}
	if err := m.executeNamed(ctx, name, listener, "nbd-server-start", map[string]any{"addr": address}); err != nil {
		return err
	}
	for _, disk := range disks {
		if err := m.Execute(ctx, "block-export-add", map[string]any{"type": "nbd", "id": "export-" + disk, "node-name": disk, "writable": true}, nil); err != nil {
			return err
		}
	}
	return nil
}

// StopServing disconnects the NBD server's clients, and returns when their requests have ended.
func (m *Monitor) StopServing(ctx context.Context) error {
	return m.Execute(ctx, "nbd-server-stop", nil, nil)
}
