package vm

import (
	"os"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

const vhostDevice = "/dev/vhost-net"

// useVhost lets the kernel carry the machine's packets if it can. Otherwise QEMU does, and the
// guest sees the same device. Opening the device loads its module.
func (d *Driver) useVhost(m *qemu.Machine, h *handed) {
	for i, nic := range m.NICs {
		if !nic.NoQueueReset {
			continue
		}
		device, err := os.OpenFile(d.vhost, os.O_RDWR, 0)
		if err != nil {
			d.Logger.Info("the virtual machine runs without vhost-net; for a faster network, load the kernel module vhost_net", "instance", m.UUID, "reason", err)
			return
		}
		m.NICs[i].VhostFD = h.add(device)
	}
}

func setNoQueueReset(m *qemu.Machine, value bool) {
	for i := range m.NICs {
		m.NICs[i].NoQueueReset = value
	}
}
