package launcher

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// imageVolumesOf reads a carrier's status. Without a carrier it returns the fallback, because the
// volumes may outlive their container.
func imageVolumesOf(status driver.Status, fallback cluster.ImageVolumes) cluster.ImageVolumes {
	switch {
	case status.Condition == "" || status.Condition == driver.Absent:
		return fallback
	case status.Covered:
		return cluster.CoveredImageVolumes
	case status.ImageVolumes:
		return cluster.HasImageVolumes
	}
	return cluster.NoImageVolumes
}

// LocalData lists, for people, the instances in a launcher's directory whose data no other node can
// replace: stopped ones, VMs with a root disk, containers that may have a VOLUME, and those whose
// record cannot be read. It only reads, so the launcher may be running.
func LocalData(directory string) (items []string, err error) {
	all := records{InstancesDirectory(directory)}
	entries, err := os.ReadDir(all.directory)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the instances' directory: %w", err)
	}
	for _, entry := range entries {
		r, err := all.read(entry.Name())
		runs := r.Want == cluster.WantActive && r.Settled != cluster.Exited && r.Settled != cluster.Failed
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			items = append(items, "the files in "+all.path(entry.Name()))
		case r.Kind == cluster.KindCNCI, r.Want == cluster.WantDeleted, r.Spec.BootsFromVolume():
		case r.Kind == cluster.KindVM && (!runs || r.Spec.Drain != cluster.StartFirst):
			items = append(items, "the disk of VM "+r.Name)
		case !runs:
			items = append(items, fmt.Sprintf("the files of stopped %s %s", r.Kind, r.Name))
		case r.Kind == cluster.KindContainer && r.ImageVolumes != cluster.NoImageVolumes && r.Spec.Drain != cluster.StartFirst:
			items = append(items, "the VOLUME data of container "+r.Name)
		}
	}
	return items, nil
}
