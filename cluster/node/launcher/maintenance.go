package launcher

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// maintenanceFile exists while the node takes no new instances, so that a restarted launcher knows.
func maintenanceFile(directory string) string { return filepath.Join(directory, "maintenance") }

func readMaintenance(directory string) (bool, error) {
	_, err := os.Stat(maintenanceFile(directory))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return true, cluster.Wrap(err, "read whether the node is in maintenance")
}

// setMaintenance makes the node refuse new instances, or accept them again. Moving the present ones
// is up to the controller. The status is sent in any case, because the controller repeats the
// command until it has seen the change.
func (l *Launcher) setMaintenance(wanted bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if wanted != l.maintenance {
		if err := l.keepMaintenance(wanted); err != nil {
			return err
		}
		l.maintenance = wanted
		l.logger.Info("maintenance", "wanted", wanted)
	}
	l.outbox.statusChanged()
	return nil
}

// hasDataOf reports whether this node stores an instance's restored data or one of its local
// volumes. Such an instance may start even during maintenance: it cannot run on another node, and a
// move of its data would wait for the pending start.
func (c Config) hasDataOf(s *payload.Start) bool {
	if c.Restored != nil {
		if waiting, _ := c.Restored.Waiting(s.Instance); len(waiting) > 0 {
			return true
		}
	}
	return slices.ContainsFunc(s.Volumes, func(v payload.Volume) bool { return v.Made && v.Storage != cluster.StorageCeph })
}

func (l *Launcher) keepMaintenance(wanted bool) error {
	file := maintenanceFile(l.config.Directory)
	if wanted {
		return writeFile(file, nil, true)
	}
	return cluster.Wrap(os.RemoveAll(file), "end the node's maintenance")
}
