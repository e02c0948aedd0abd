package qemu

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/renameio/v2"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// QEMU cannot add a 9p export while it runs, but it opens an export's path only when a device uses
// it. So each port starts with two exports, one of them read-only, whose path is a symbolic link
// that is created later.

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

// shareDevice matches the ids of removable shares, but not those of hot-plugged channels.
var shareDevice = lazyregexp.New(`^(plugged|virtiofs)-[0-9a-f]{16}$`)

// device is the id of a removable share's device and, for virtiofs, of its backend.
func (s Share) device() string {
	kind := "plugged"
	if s.isVirtiofs() {
		kind = "virtiofs"
	}
	return fmt.Sprintf("%s-%.8x", kind, sha256.Sum256(fmt.Appendf(nil, "%q %q %t", s.Tag, s.Path, s.ReadOnly)))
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

func (a *args) removableVirtiofs(s Share, port string) {
	id := s.device()
	a.add("-chardev", "socket,id="+id+","+listener(s.Virtiofs, s.VirtiofsFD),
		"-device", "vhost-user-fs-pci,id="+id+",bus="+port+",chardev="+id+",tag="+escape(s.Tag))
}

// AddVirtiofs is [Monitor.AddShare] for a virtiofs share and a machine with [Machine.MemoryFD]. If
// the device is missing, it calls connect for a connection to virtiofsd, and hands that to QEMU.
func (m *Monitor) AddVirtiofs(ctx context.Context, s Share, connect func() (*os.File, error)) error {
	id := s.device()
	present, err := m.devices(ctx)
	if err != nil || present[id] {
		return err
	}
	port, err := m.freePort(ctx, present)
	if err != nil {
		return err
	}
	connection, err := connect()
	if err != nil {
		return err
	}
	defer connection.Close()
	m.removeSocket(ctx, id) // left by an interrupted call
	if err := m.addSocket(ctx, id, connection); err != nil {
		return err
	}
	return m.Execute(ctx, "device_add", map[string]any{"driver": "vhost-user-fs-pci", "id": id, "bus": port, "chardev": id, "tag": s.Tag}, nil)
}

// LostVirtiofsd reports whether the daemon of a removable virtiofs device has exited.
func (m *Monitor) LostVirtiofsd(ctx context.Context) (bool, error) {
	var backends []struct{ Label, Filename string }
	if err := m.Execute(ctx, "query-chardev", nil, &backends); err != nil {
		return false, err
	}
	for _, b := range backends {
		if shareDevice.MatchString(b.Label) && strings.HasPrefix(b.Filename, "disconnected:") {
			if present, err := m.devices(ctx); err != nil || present[b.Label] {
				return err == nil, err
			}
		}
	}
	return false, nil
}

// RemoveShares unplugs the shares that are in ports, except those in keep. The guest must have
// unmounted them. If it does not release one within the limit, the error is [ErrHeld].
//
// It reads the monitor's events.
func (m *Monitor) RemoveShares(ctx context.Context, keep []Share, limit time.Duration) error {
	present, err := m.devices(ctx)
	if err != nil {
		return err
	}
	for id := range present {
		if shareDevice.MatchString(id) && !slices.ContainsFunc(keep, func(s Share) bool { return s.device() == id }) {
			if err := m.pull(ctx, id, limit); err != nil {
				return err
			}
			m.removeSocket(ctx, id) // which ends a virtiofsd
		}
	}
	return nil
}
