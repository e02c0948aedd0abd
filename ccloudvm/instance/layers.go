package instance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// Layers is the store of cached set-ups.
func (l Layout) Layers() layer.Store { return layer.Store{Dir: filepath.Join(l.State, "layers")} }

// below returns the backing file of an instance's disk.
func (l Layout) below(r *Record) (path, format string) {
	if r.Layer != "" {
		return l.Layers().Path(r.Layer, layer.DiskFile), "qcow2"
	}
	return l.image(r).Disk, r.Image.Format
}

// layerUsers are the instances that need each layer, directly or below another one.
func (m *Manager) layerUsers(names []string, layers []layer.Layer) (map[string][]string, error) {
	below := map[string]string{}
	for _, l := range layers {
		below[l.Name] = l.Below
	}
	users := map[string][]string{}
	for _, name := range names {
		r, err := m.load(name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ccloudvm.ErrNotFound) { // it has no disk yet, or no more
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot tell which layers are in use: %w", err)
		}
		for at := r.Layer; at != ""; at = below[at] {
			users[at] = append(users[at], name)
		}
	}
	return users, nil
}

// WithLayers runs work while no other process chooses, adds or removes a layer.
func (m *Manager) WithLayers(ctx context.Context, work func(layer.Store) error) error {
	return m.allocate(ctx, func([]string) error { return work(m.Layout.Layers()) })
}

// SweepLayers removes the layers that are no longer worth keeping.
func (m *Manager) SweepLayers(ctx context.Context) error {
	return m.allocate(ctx, func(names []string) error {
		store := m.Layout.Layers()
		users, err := m.layerUsers(names, store.List())
		if err != nil {
			return err
		}
		return store.Sweep(users)
	})
}

// Shape is a digest of the guest's virtual hardware and of what runs it. A RAM snapshot can be
// restored only on a machine of the same shape. The shape is empty if the machine's RAM is never
// cached: its network peers would remember the original guest.
func (d *Draft) Shape(accelerator qemu.Accelerator) (string, error) {
	r := d.Record
	same := *r
	same.Name, same.UUID, same.MAC, same.MachineID, same.SearchDomains = "vm", uuid.Nil.String(), r.HardwareAddress(), "", nil
	same.Spec.VM.Ports = nil
	same.Shares = slices.Clone(r.Shares)
	for i := range same.Shares {
		same.Shares[i].Path = "/"
	}
	accelerator.Reason = ""
	machine, err := machine(&same, Layout{State: "/"}, accelerator, "/run")
	if err != nil || len(machine.NICs) != 1 {
		return "", err
	}
	machine.Credentials = nil // only a boot reads credentials
	machine.Shares = withoutVirtiofs(machine.Shares)
	arguments, err := machine.Args()
	if err != nil {
		return "", err
	}
	binary, err := exec.LookPath(r.arch().QEMU)
	if err != nil {
		return "", err
	}
	version, err := layer.StateOf(binary)
	if err != nil {
		return "", err
	}
	// The nil keeps the shapes of earlier releases, which had the host's processor here under KVM.
	// checkProcessor now covers that.
	return layer.Digest(arguments, version, nil)
}
