// Package layer stores the cached results of set-ups, from which later instances start. It knows
// nothing of instances: its callers serialize changes and say which layers are in use.
package layer

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// A Layer is an instance's disk as it was at the end of its set-up. Later instances of the workload
// start from it, each with its own identity. In the store's directory:
//
//	KEY.lock            held while a layer is made
//	KEY-ID/layer.json   the Layer
//	       disk.qcow2   read-only: the backing file of instances' disks
//	       memory       the guest's RAM snapshot, if one was kept
//	       ram devices  the same, if it is split
//
// A layer is not used until it is ready, so its creator can be killed at any time. Leftovers are
// removed when the next layer is made, and by prune.
type Layer struct {
	Version  int    `json:"version"`
	Key      string `json:"key"`      // digest of the set-up
	Workload string `json:"workload"` // the display name
	Ready    bool   `json:"ready"`
	// Below is the backing layer, or empty if the image is the backing file.
	Below   string      `json:"below,omitempty"`
	Image   image.Image `json:"image"`
	DiskGiB int         `json:"disk_gib"`
	Memory  *Memory     `json:"memory,omitempty"`
	Inputs  []Input     `json:"inputs,omitempty"`
	// Install is set if the layer adds a project's dependencies to the set-up below it.
	Install *Install `json:"install,omitempty"`
	// Fork marks a copy of a user's disk. Only its forks use it, and it is deleted with them.
	Fork bool `json:"fork,omitempty"`
	// Images are the cache's directories of the images for VMs inside the guest.
	Images []string `json:"images,omitempty"`
	// User is the guest's user and its ID. They are part of the key.
	User string `json:"user,omitempty"`
	// Private says which secret may be in the layer, which is then never exported.
	Private string `json:"private,omitempty"`
	// Served has the time when each workload or project last got this layer.
	Served map[string]time.Time `json:"served,omitempty"`
	// SetUp is when the set-up ran. A layer on top of another one inherits it.
	SetUp   time.Time `json:"set_up,omitzero"`
	Created time.Time `json:"created"`
	Used    time.Time `json:"used"` // when an instance last started from it

	Name string `json:"-"` // of its directory

	bytes int64 // on the host's disk; only Sweep sets it
}

// Memory describes a layer's RAM snapshot: the machine that it fits.
type Memory struct {
	Shape       string           `json:"shape"` // digest of what the guest sees of its machine
	Machine     string           `json:"machine"`
	Accelerator qemu.Accelerator `json:"accelerator"`
	Bytes       int64            `json:"bytes"`
	// RAMBytes is the size of the file with the main RAM, if the snapshot is split (qemu.SplitRAM).
	RAMBytes int64 `json:"ram_bytes,omitempty"`
	// Lease stands for the options of the guest's DHCP lease. Earlier versions did not record it.
	Lease string `json:"lease,omitempty"`
	// Features are those of the host's processor, if the guest ran on KVM.
	Features []string `json:"features,omitempty"`
	// Netstack and Names describe a sandbox's network, as in state.Suspension.
	Netstack bool   `json:"netstack,omitempty"`
	Names    string `json:"names,omitempty"`
}

// StateFile returns the name of the file that QEMU loads.
func StateFile(split bool) string {
	if split {
		return DevicesFile
	}
	return MemoryFile
}

// Version is part of every key, so new instances never use layers of another version.
const Version = 2

// FileState identifies a version of a file.
type FileState struct {
	Bytes   int64     `json:"bytes"`
	Changed time.Time `json:"changed"`
}

// StateOf returns the size and modification time of a file.
func StateOf(path string) (FileState, error) {
	info, err := os.Stat(path)
	if err != nil {
		return FileState{}, err
	}
	return FileState{info.Size(), info.ModTime().UTC()}, nil
}

// Store is a directory of layers.
type Store struct{ Dir string }

// The files of a layer.
const (
	DiskFile    = "disk.qcow2"
	MemoryFile  = "memory"
	RAMFile     = "ram"
	DevicesFile = "devices"
	layerFile   = "layer.json"
)

// Path returns the path of a layer's directory, or of a file in it.
func (s Store) Path(name string, file ...string) string {
	return filepath.Join(append([]string{s.Dir, name}, file...)...)
}

// Lock takes the right to make the layer of a key, or fails at once.
func (s Store) Lock(key string) (unlock func(), err error) {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return nil, err
	}
	file := flock.New(s.Path(key + ".lock"))
	if locked, err := file.TryLock(); !locked {
		return nil, cmp.Or(err, errors.New("another process is making this layer"))
	}
	return func() {
		os.Remove(file.Path())
		file.Close()
	}, nil
}

// List returns all layers, also those that are not ready.
func (s Store) List() []Layer {
	entries, _ := os.ReadDir(s.Path("")) // there may be none yet
	var list []Layer
	for _, e := range entries {
		if e.IsDir() {
			list = append(list, s.Load(e.Name()))
		}
	}
	return list
}

// Load returns a layer. One that cannot be read is not ready.
func (s Store) Load(name string) Layer {
	one, err := statefile.ReadJSON[Layer](s.Path(name, layerFile))
	one.Name = name
	if err != nil || strings.HasPrefix(name, ".") {
		one.Ready = false
	}
	return one
}

// Save writes a layer's description.
func (s Store) Save(one *Layer) error {
	return statefile.WriteJSON(s.Path(one.Name, layerFile), one, true)
}

// Remove deletes a layer. It renames it first, so that nobody finds a partial one.
func (s Store) Remove(name string) error {
	gone := s.Path("." + strings.TrimPrefix(name, "."))
	if err := os.Rename(s.Path(name), gone); err != nil && name != filepath.Base(gone) {
		return err
	}
	return os.RemoveAll(gone)
}

// Usable returns the layers that an instance can start from.
func (s Store) Usable() []Layer {
	var list []Layer
	for _, one := range s.List() {
		if one.Ready && !one.Fork && s.whole(one) {
			list = append(list, s.withoutDamage(one))
		}
	}
	return list
}

// withoutDamage drops a RAM snapshot that is incomplete, as after a crash of the host.
func (s Store) withoutDamage(one Layer) Layer {
	if m := one.Memory; m != nil {
		state, err := StateOf(s.Path(one.Name, StateFile(m.RAMBytes != 0)))
		ram, _ := StateOf(s.Path(one.Name, RAMFile))
		if err != nil || state.Bytes != m.Bytes || ram.Bytes != m.RAMBytes {
			one.Memory = nil
		}
	}
	return one
}

// whole reports whether a layer's disk and the one below it exist.
func (s Store) whole(one Layer) bool {
	for _, name := range []string{one.Name, one.Below} {
		if _, err := os.Stat(s.Path(name, DiskFile)); name != "" && err != nil {
			return false
		}
	}
	return true
}

// maxServed bounds [Layer.Served].
const maxServed = 64

// Serve notes that a workload or a project uses the layer now.
func (l *Layer) Serve(consumer string) {
	if l.Served == nil {
		l.Served = map[string]time.Time{}
	}
	l.Used = time.Now()
	if l.Served[consumer] = l.Used; len(l.Served) > maxServed {
		delete(l.Served, slices.MinFunc(slices.Collect(maps.Keys(l.Served)), func(a, b string) int { return l.Served[a].Compare(l.Served[b]) }))
	}
}

// Choose returns the best layer for an instance, or nil. The latest set-up wins, so that --fresh
// has a lasting effect. Among its layers, one whose RAM snapshot fits is preferred.
func Choose(layers []Layer, key, shape string, diskGiB int) (best *Layer) {
	for i := range layers {
		l := &layers[i]
		if !l.Ready || l.Key != key || l.DiskGiB > diskGiB {
			continue
		}
		switch {
		case best == nil || l.SetUp.After(best.SetUp):
			best = l
		case l.SetUp.Before(best.SetUp):
		case l.Fits(shape, diskGiB) != best.Fits(shape, diskGiB):
			if l.Fits(shape, diskGiB) {
				best = l
			}
		case l.Created.After(best.Created):
			best = l
		}
	}
	return best
}

// Making reports whether a process is still making the layer.
func (s Store) Making(l Layer) bool {
	if l.Ready {
		return false
	}
	key, _, _ := strings.Cut(l.Name, "-")
	probe := flock.New(s.Path(key+".lock"), flock.SetFlag(os.O_RDONLY))
	defer probe.Close()
	free, err := probe.TryRLock()
	return !free && err == nil
}

// Fits reports whether a machine can resume from the layer's RAM snapshot.
func (l *Layer) Fits(shape string, diskGiB int) bool {
	return l.Memory != nil && shape != "" && l.Memory.Shape == shape && l.DiskGiB == diskGiB
}

// Digest returns a short hash of values that can be encoded as JSON.
func Digest(parts ...any) (string, error) {
	text, err := json.Marshal(parts)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16]), nil
}
