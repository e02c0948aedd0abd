package move

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// manifest lists the data that the source will send.
type manifest struct {
	Parts []part `json:"parts"`
	VMs   []vm   `json:"vms,omitempty"`
	// by instance; see identifyImage
	Images map[string][]string `json:"images,omitempty"`
}

// part is a directory, which package precopy copies, or a disk of a VM.
type part struct {
	origin
	Bytes int64 `json:"bytes"` // estimated disk space
}

// origin identifies a part. Exactly one of Volume, Snapshot and Instance is set.
type origin struct {
	Volume   string `json:"volume,omitempty"`
	Snapshot string `json:"snapshot,omitempty"`
	Instance string `json:"instance,omitempty"` // for an instance's own data

	Role   cluster.PartRole `json:"role,omitempty"`
	Target string           `json:"target,omitempty"`
	VM     string           `json:"vm,omitempty"` // id of the instance whose driver sends the disk

	// known only to the source
	name      string // for messages
	directory string
	disk      storage.File
	base      storage.File
}

// vm is an instance that a driver.Migrator sends.
type vm struct {
	ID        string          `json:"id"`
	Running   bool            `json:"running,omitempty"`
	Blueprint json.RawMessage `json:"blueprint,omitempty"` // nil unless it moves live
}

func (m manifest) volumes() (ids []string) {
	for _, p := range m.Parts {
		if p.Volume != "" {
			ids = append(ids, p.Volume)
		}
	}
	return ids
}

func (m manifest) ids() (vms []string) {
	for _, one := range m.VMs {
		vms = append(vms, one.ID)
	}
	return vms
}

func (m manifest) bytes() (sum int64) {
	for _, p := range m.Parts {
		sum += p.Bytes
	}
	return sum
}

func (m manifest) mib() int64 { return (m.bytes() + 1<<20 - 1) >> 20 }

// same reports whether two surveys have found the same data in the same places.
func (m manifest) same(other manifest) bool {
	return slices.EqualFunc(m.Parts, other.Parts, func(a, b part) bool { return a.origin == b.origin }) &&
		slices.EqualFunc(m.VMs, other.VMs, func(a, b vm) bool { return a.ID == b.ID && a.Running == b.Running })
}

// check verifies that a peer's manifest stays within the attempt that the controller has described.
func (m manifest) check(a task.Attempt) error {
	valid := !slices.ContainsFunc(m.VMs, func(one vm) bool { return !slices.Contains(a.Instances, one.ID) })
	for _, p := range m.Parts {
		id := cmp.Or(p.Volume, p.Snapshot, p.Instance)
		known := slices.Contains(a.Volumes, p.Volume) || slices.Contains(a.Snapshots, p.Snapshot) || slices.Contains(a.Instances, p.Instance)
		valid = valid && known && id == p.Volume+p.Snapshot+p.Instance && p.Bytes >= 0 && (p.VM == "" || slices.Contains(m.ids(), p.VM))
	}
	if !valid {
		return fmt.Errorf("%w: the source offers data that is not part of the move", cluster.ErrInvalid)
	}
	return nil
}

// localVolumes returns the ids of the local volumes to move. They include those that the controller
// believes not to exist yet, because an instance may have created them since.
func localVolumes(set task.MoveSet) (ids []string) {
	for _, v := range set.Volumes {
		ids = append(ids, v.Volume)
	}
	for _, i := range set.Instances {
		for _, v := range i.Start.Volumes {
			if v.Storage != cluster.StorageCeph && !slices.Contains(ids, v.ID) {
				ids = append(ids, v.ID)
			}
		}
	}
	return ids
}

// survey finds the data to move, without sizes and blueprints.
func (m *Mover) survey(ctx context.Context, set task.MoveSet) (found manifest, err error) {
	senders := map[string]string{} // by volume: its VM
	for _, i := range set.Instances {
		if err := m.surveyInstance(ctx, i, &found); err != nil {
			return found, cluster.Wrap(driver.Classify(err), "instance %s", i.Start.Name)
		}
		for _, v := range i.Start.Volumes {
			if slices.Contains(found.ids(), i.Start.Instance) {
				senders[v.ID] = i.Start.Instance
			}
		}
	}
	for n, id := range localVolumes(set) {
		o, made := origin{Volume: id, Role: cluster.PartVolume, VM: senders[id], name: "volume " + id}, n < len(set.Volumes)
		if made && set.Volumes[n].Name != "" {
			o.name = "volume " + set.Volumes[n].Name
		}
		place, err := m.config.Volumes.Find(ctx, id)
		switch {
		case errors.Is(err, cluster.ErrNotFound) && !made:
			continue
		case err != nil:
			return found, err
		case o.VM != "" && place.Directory == "":
			o.disk = place.File
		default: // with the state of an unfinished prefill, which is beside the files
			o.VM, o.directory = "", m.volumeDirectory(id)
		}
		found.Parts = append(found.Parts, part{origin: o})
	}
	for _, s := range set.Snapshots {
		directory, err := m.config.Worker.SnapshotDirectory(s.ID)
		if err == nil && !exists(directory) {
			err = fmt.Errorf("%w: %s no longer has the data of snapshot %s; delete the snapshot", cluster.ErrNotFound, m.host.Name(), s.ID)
		}
		if err != nil {
			return found, err
		}
		found.Parts = append(found.Parts, part{origin: origin{Snapshot: s.ID, name: "snapshot " + s.ID, directory: directory}})
	}
	return found, nil
}

// surveyInstance adds an instance's own data. Data that waits for adoption replaces the carrier's.
func (m *Mover) surveyInstance(ctx context.Context, i task.MovingInstance, found *manifest) error {
	id, d := i.Start.Instance, m.host.Driver(i.Start.Kind)
	if d == nil {
		return fmt.Errorf("%w: %s does not run instances of kind %s", cluster.ErrInvalid, m.host.Name(), i.Start.Kind)
	}
	waiting, err := m.config.Worker.Waiting(id)
	if err != nil {
		return err
	}
	status, err := d.Status(ctx, id)
	if err != nil {
		return err
	}
	if _, able := d.(driver.Migrator); able && i.Start.Kind == cluster.KindVM && status.Condition != driver.Absent {
		found.VMs = append(found.VMs, vm{ID: id, Running: status.Condition == driver.Running})
	}
	carried, err := ownData(ctx, d, i)
	if err != nil {
		return err
	}
	first := len(found.Parts)
	for n, data := range slices.Concat(waiting, carried) {
		if slices.ContainsFunc(found.Parts[first:], func(p part) bool { return p.Role == data.Role && p.Target == data.Target }) {
			continue
		}
		o := origin{Instance: id, Role: data.Role, Target: data.Target, name: "the disks of instance " + i.Start.Name}
		switch {
		case data.Place.Directory != "":
			o.name, o.directory = fmt.Sprintf("VOLUME %.100s of instance %s", data.Target, i.Start.Name), data.Place.Directory
		case n < len(waiting): // an idle disk, in the layout of a volume
			o.directory = filepath.Dir(data.Place.File.Path)
		default:
			o.VM, o.disk, o.base = id, data.Place.File, data.Base
		}
		found.Parts = append(found.Parts, part{origin: o})
	}
	return nil
}

// ownData lists a carrier's own data, including the VOLUME directories that volumes cover. It may
// list a directory twice.
func ownData(ctx context.Context, d driver.Driver, i task.MovingInstance) (all []driver.OwnData, err error) {
	if owner, able := d.(driver.Owner); able {
		if all, err = owner.OwnData(ctx, i.Start.Instance); err != nil {
			return nil, err
		}
	}
	lister, able := d.(driver.Relinquisher)
	if !able || i.Start.Kind != cluster.KindContainer {
		return all, nil
	}
	remains, err := lister.Relinquish(ctx, i.Start.Instance, i.Start.Tenant) // it only lists them
	for _, r := range remains {
		if file := r.Files[len(r.Files)-1]; file.Kind == storage.RemainingDirectory {
			all = append(all, driver.OwnData{Role: r.Role, Target: r.Target, Place: storage.Place{Directory: file.Path}})
		}
	}
	return all, err
}

// measure estimates the disk space of a part's copy.
func (o origin) measure(ctx context.Context) (int64, error) {
	if o.directory != "" {
		return usage.Allocated(o.directory), nil
	}
	info, err := os.Stat(o.disk.Path)
	if err != nil {
		return 0, err
	}
	bytes := info.Sys().(*syscall.Stat_t).Blocks * 512
	if o.base.Path == "" {
		return bytes, nil
	}
	base, err := disk.Measure(ctx, o.base, storage.File{}) // the copy has no backing file
	if virtual, unknown := disk.Size(o.disk); unknown == nil {
		return min(bytes+base, virtual), err
	}
	return bytes + base, err
}
