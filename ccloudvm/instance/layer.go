package instance

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// A layer is what an instance's disk held when its workload was set up. Others of that workload
// start from there, each with an identity of its own. Below Layout.State:
//
//	layers/KEY.lock            held while one is made
//	layers/KEY-ID/layer.json   what it is (layer)
//	              disk.qcow2   never changes again: disks of instances lie on top of it
//	              memory       of the guest at that moment, if that was kept
//
// Nobody uses a layer that is not ready, so that whoever makes one can be killed at any time. What
// a killed one left is removed when the next layer is made, and by prune.
type layer struct {
	Version  int    `json:"version"`
	Key      string `json:"key"`      // digest of all that went into it
	Workload string `json:"workload"` // what people call it
	Ready    bool   `json:"ready"`
	// Below is the layer that it lies on; empty: it lies on the image.
	Below     string        `json:"below,omitempty"`
	Image     image.Image   `json:"image"`
	ImageFile fileState     `json:"image_file"`
	DiskGiB   int           `json:"disk_gib"`
	Memory    *layersMemory `json:"memory,omitempty"`
	Created   time.Time     `json:"created"`
	Used      time.Time     `json:"used"` // when the last instance began on it

	name string // of its folder
}

// layersMemory says which machine a layer's memory belongs to, and how its guest is entered.
type layersMemory struct {
	Shape       string           `json:"shape"` // digest of what the guest sees of its machine
	Machine     string           `json:"machine"`
	Accelerator qemu.Accelerator `json:"accelerator"`
	HostKey     string           `json:"host_key"`
	Bytes       int64            `json:"bytes"`
}

// layerVersion is part of every key: layers of another version are never used.
const layerVersion = 1

// idleLayers is how many layers are kept that no instance needs.
const idleLayers = 5

const layersDir, layerFile = "layers", "layer.json"

// fileState tells whether a file is still the one that it was.
type fileState struct {
	Bytes   int64     `json:"bytes"`
	Changed time.Time `json:"changed"`
}

func stateOf(path string) (fileState, error) {
	info, err := os.Stat(path)
	if err != nil {
		return fileState{}, err
	}
	return fileState{info.Size(), info.ModTime().UTC()}, nil
}

func (l Layout) layer(name string, file ...string) string {
	return filepath.Join(append([]string{l.State, layersDir, name}, file...)...)
}

// layers are all that there are, also those that are not ready.
func (l Layout) layers() []layer {
	entries, _ := os.ReadDir(l.layer("")) // there may be none yet
	var list []layer
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		one := layer{name: e.Name()}
		if err := readJSON(l.layer(e.Name(), layerFile), &one); err != nil || strings.HasPrefix(e.Name(), ".") {
			one.Ready = false
		}
		list = append(list, one)
	}
	return list
}

func (l Layout) saveLayer(one *layer) error {
	return writeJSON(l.layer(one.name, layerFile), one)
}

// removeLayer takes a layer away at once, so that nobody finds a half of it.
func (l Layout) removeLayer(name string) error {
	gone := l.layer("." + strings.TrimPrefix(name, "."))
	if err := os.Rename(l.layer(name), gone); err != nil && name != filepath.Base(gone) {
		return err
	}
	return os.RemoveAll(gone)
}

// usableLayers are those that an instance could start from now.
func (l Layout) usableLayers() []layer {
	var list []layer
	for _, one := range l.layers() {
		if one.Ready && l.whole(one) {
			list = append(list, l.withoutDamage(one))
		}
	}
	return list
}

// withoutDamage drops a memory that was not written as a whole, as after a crash of the host.
func (l Layout) withoutDamage(one layer) layer {
	if one.Memory != nil {
		if now, err := stateOf(l.layer(one.name, memoryFile)); err != nil || now.Bytes != one.Memory.Bytes {
			one.Memory = nil
		}
	}
	return one
}

// whole tells whether a layer and what it lies on are there, unchanged. An image that was made anew
// is another one, though it has the same name.
func (l Layout) whole(one layer) bool {
	for _, name := range []string{one.name, one.Below} {
		if _, err := os.Stat(l.layer(name, diskFile)); name != "" && err != nil {
			return false
		}
	}
	now, err := stateOf(one.Image.Disk)
	return err == nil && now == one.ImageFile
}

// below is what the disk of an instance lies on.
func (l Layout) below(r *Record) (path, format string) {
	if r.Layer != "" {
		return l.layer(r.Layer, diskFile), "qcow2"
	}
	return r.Image.Disk, r.Image.Format
}

// chooseLayer returns the best layer for an instance, or nil: one with a memory of the same shape,
// and of several the newest.
func chooseLayer(layers []layer, key, shape string, diskGiB int) (best *layer) {
	for i := range layers {
		l := &layers[i]
		if !l.Ready || l.Key != key || l.DiskGiB > diskGiB {
			continue
		}
		if fits := l.fits(shape, diskGiB); best == nil || fits && !best.fits(shape, diskGiB) ||
			fits == best.fits(shape, diskGiB) && l.Created.After(best.Created) {
			best = l
		}
	}
	return best
}

// fits tells whether a guest can go on from the layer's memory.
func (l *layer) fits(shape string, diskGiB int) bool {
	return l.Memory != nil && shape != "" && l.Memory.Shape == shape && l.DiskGiB == diskGiB
}

// layerUsers are the instances that need each layer, directly or below another one.
func (m *Manager) layerUsers(names []string, layers []layer) (map[string][]string, error) {
	below := map[string]string{}
	for _, l := range layers {
		below[l.name] = l.Below
	}
	users := map[string][]string{}
	for _, name := range names {
		r, err := m.load(name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ccloudvm.ErrNotFound) { // it has no disk yet, or no more
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("which layers are needed is not known: %w", err)
		}
		for at := r.Layer; at != ""; at = below[at] {
			users[at] = append(users[at], name)
		}
	}
	return users, nil
}

// superfluous are the layers that can go when a new one was made. Of those that no instance needs
// they are the ones that are not ready, that have a successor, or that were not used for longest.
func superfluous(layers []layer, users map[string][]string, keep int) (names []string) {
	kept := map[string]bool{}
	byName := map[string]layer{}
	for _, l := range layers {
		byName[l.name] = l
	}
	hold := func(l layer) {
		for at, found := l, true; found && !kept[at.name]; at, found = byName[at.Below] {
			kept[at.name] = true
		}
	}
	lastFirst := slices.SortedFunc(slices.Values(layers), func(a, b layer) int { return b.Used.Compare(a.Used) })
	type place struct{ key, shape string }
	taken := map[place]bool{}
	idle := 0
	for _, l := range lastFirst {
		at := place{key: l.Key}
		if l.Memory != nil {
			at.shape = l.Memory.Shape
		}
		switch {
		case len(users[l.name]) > 0:
			hold(l)
		case !l.Ready || taken[at] || idle == keep:
			continue
		default:
			idle++
			hold(l)
		}
		taken[at] = taken[at] || l.Ready
	}
	for _, l := range layers {
		if !kept[l.name] {
			names = append(names, l.name)
		}
	}
	return names
}

// sweepLayers removes what is superfluous. Nobody begins a layer or chooses one meanwhile, for that
// takes the lock of allocate, too.
func (m *Manager) sweepLayers(names []string) error {
	layers := m.Layout.layers()
	users, err := m.layerUsers(names, layers)
	if err != nil {
		return err
	}
	for _, name := range superfluous(layers, users, idleLayers) {
		err = errors.Join(err, m.Layout.removeLayer(name))
	}
	return err
}
