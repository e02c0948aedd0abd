package qemu

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"syscall"
	"time"
)

// pluggedChannel is the ID prefix of a hot-plugged channel's device, and of its backend.
const pluggedChannel = "plugged-"

// Hot-plugged channels take the highest port numbers of the virtio-serial device.
const lastPort, pluggedPorts = 30, 16

// AddChannel hot-plugs a virtio-serial port into a machine that has [Machine.Channels], and returns
// the host's end. That is half of a socket pair, so nobody else can connect to it.
func (m *Monitor) AddChannel(ctx context.Context, name string) (net.Conn, error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	ours, its := os.NewFile(uintptr(pair[0]), name), os.NewFile(uintptr(pair[1]), name)
	defer ours.Close()
	defer its.Close()
	id := pluggedChannel + name
	if err := m.addSocket(ctx, id, its); err != nil {
		return nil, err
	}
	// QEMU would reuse the lowest number at once, while the guest may still have a link to it.
	for _, n := range rand.Perm(pluggedPorts) {
		err = m.Execute(ctx, "device_add", map[string]any{"driver": "virtserialport", "id": id, "chardev": id, "name": name, "nr": lastPort - n}, nil)
		if err == nil {
			return net.FileConn(ours)
		} else if !errors.As(err, new(*CommandError)) {
			break
		}
	}
	return nil, err
}

// addSocket adds a character backend for a connected socket.
func (m *Monitor) addSocket(ctx context.Context, id string, socket *os.File) error {
	if err := m.give(ctx, id, socket); err != nil {
		return err
	}
	address := map[string]any{"type": "fd", "data": map[string]any{"str": id}}
	backend := map[string]any{"type": "socket", "data": map[string]any{"addr": address, "server": false}}
	return m.Execute(ctx, "chardev-add", map[string]any{"id": id, "backend": backend}, nil)
}

// removeSocket removes the character backend of an unplugged device, if there is one. It is busy
// until QEMU has freed the device, a moment later.
func (m *Monitor) removeSocket(ctx context.Context, id string) {
	for range 50 {
		refused, ok := errors.AsType[*CommandError](m.Execute(ctx, "chardev-remove", map[string]any{"id": id}, nil))
		if !ok || strings.Contains(refused.Text, "not found") {
			return
		}
		time.Sleep(2 * stateEvery)
	}
}

// RemoveChannels unplugs the hot-plugged channels whose host end is closed, or every one if all is
// set. A state that is saved with such a channel cannot be restored.
func (m *Monitor) RemoveChannels(ctx context.Context, all bool) error {
	var backends []struct{ Label, Filename string }
	if err := m.Execute(ctx, "query-chardev", nil, &backends); err != nil {
		return err
	}
	for _, b := range backends {
		if !strings.HasPrefix(b.Label, pluggedChannel) || !all && !strings.HasPrefix(b.Filename, "disconnected:") {
			continue
		}
		id := map[string]any{"id": b.Label}
		// An interrupted AddChannel leaves a backend without a device.
		if err := m.Execute(ctx, "device_del", id, nil); err != nil && !errors.As(err, new(*CommandError)) {
			return err
		}
		m.removeSocket(ctx, b.Label)
	}
	return nil
}

// ChannelOpen reports whether a program in the guest has the port of the [Channel] with this ID
// open.
func (m *Monitor) ChannelOpen(ctx context.Context, id string) (bool, error) {
	var backends []struct {
		Label string
		Open  bool `json:"frontend-open"`
	}
	err := m.Execute(ctx, "query-chardev", nil, &backends)
	for _, b := range backends {
		if b.Label == id {
			return b.Open, nil
		}
	}
	return false, err
}
