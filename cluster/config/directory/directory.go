// Package directory keeps the addresses of controllers and schedulers that a machine has learned,
// and merges them with those of its cluster file.
//
// The launcher writes the file, and every daemon of the machine may read it. It is separate from
// the cluster file, whose change would restart the machine's CNCIs. A missing or damaged file
// counts as empty.
package directory

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// learned is the content of config.PKI.ControllersFile.
type learned struct {
	APIs       []string `json:"apis"`
	Schedulers []string `json:"schedulers"`
}

func read(c config.Cluster) learned {
	l, err := statefile.ReadJSON[learned](c.PKI.ControllersFile())
	if err != nil {
		return learned{} // the leader sends them again
	}
	return l
}

// Schedulers returns the addresses of all schedulers, the learned ones first. It reads the file at
// each call.
func Schedulers(c config.Cluster) []string {
	return distinct(slices.Concat(read(c).Schedulers, c.Scheduler.Addresses))
}

// APIs returns the addresses of all controllers, like Schedulers.
func APIs(c config.Cluster) []string { return distinct(append(read(c).APIs, c.Controller.Address)) }

func distinct(addresses []string) (kept []string) {
	for _, address := range addresses {
		if address != "" && !slices.Contains(kept, address) {
			kept = append(kept, address)
		}
	}
	return kept
}

// Save replaces the learned addresses durably. It writes nothing if they are unchanged.
func Save(c config.Cluster, apis, schedulers []string) error {
	if old := read(c); slices.Equal(old.APIs, apis) && slices.Equal(old.Schedulers, schedulers) {
		return nil
	}
	if err := write(c.PKI.ControllersFile(), learned{APIs: apis, Schedulers: schedulers}); err != nil {
		return fmt.Errorf("save the addresses of the controllers: %w", err)
	}
	return nil
}

// write is like statefile.Write, but unprivileged daemons can read the file, and two processes may
// write it concurrently.
func write(name string, l learned) error {
	file, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+"-*")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	err = errors.Join(json.NewEncoder(file).Encode(l), file.Chmod(0o644), file.Sync(), file.Close())
	if err != nil {
		return err
	}
	if err := os.Rename(file.Name(), name); err != nil {
		return err
	}
	return statefile.SyncDirectory(filepath.Dir(name))
}
