package qemu

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/renameio/v2"
)

// QEMU cannot add a 9p export while it runs, but it opens an export's path only when a device uses
// it. So each port starts with two exports, one of them read-only, whose path is a symbolic link
// that is created later.

const pluggedPrefix = "plugged-"

func export(port string, readOnly bool) string {
	if readOnly {
		return port + "-read"
	}
	return port + "-write"
}

func (a *args) exports(m Machine) {
	if m.ShareLinks == "" {
		return
	}
	for i := range m.DiskPorts {
		for _, readOnly := range []bool{false, true} {
			a.fsdev(export(diskPort(i), readOnly), Share{Path: filepath.Join(m.ShareLinks, diskPort(i)), ReadOnly: readOnly})
		}
	}
}

// device is the device id of a hot-plugged share.
func (s Share) device() string {
	return fmt.Sprintf("%s%.8x", pluggedPrefix, sha256.Sum256(fmt.Appendf(nil, "%q %q %t", s.Tag, s.Path, s.ReadOnly)))
}

// AddShare plugs a 9p share with the security model none into a free port of the running machine,
// unless it is there. links is the machine's [Machine.ShareLinks]. Without a free port the error is
// [ErrNoPort].
func (m *Monitor) AddShare(ctx context.Context, links string, s Share) error {
	present, err := m.devices(ctx)
	if err != nil || present[s.device()] {
		return err
	}
	port, err := m.freePort(ctx, present)
	if err != nil {
		return err
	}
	if err := renameio.Symlink(s.Path, filepath.Join(links, port)); err != nil {
		return err
	}
	return m.Execute(ctx, "device_add", map[string]any{
		"driver": "virtio-9p-pci", "id": s.device(), "bus": port, "fsdev": export(port, s.ReadOnly), "mount_tag": s.Tag,
	}, nil)
}

// RemoveShares unplugs the shares that [Monitor.AddShare] added, except those in keep. The guest
// must have unmounted them. If it does not release one within the limit, the error is [ErrHeld].
//
// It reads the monitor's events.
func (m *Monitor) RemoveShares(ctx context.Context, keep []Share, limit time.Duration) error {
	present, err := m.devices(ctx)
	if err != nil {
		return err
	}
	for id := range present {
		if strings.HasPrefix(id, pluggedPrefix) && !slices.ContainsFunc(keep, func(s Share) bool { return s.device() == id }) {
			if err := m.pull(ctx, id, limit); err != nil {
				return err
			}
		}
	}
	return nil
}
