package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Archive is a backup of a whole cluster; *daemon.Archive is one.
type Archive interface {
	// Origin identifies the backup that is being restored.
	Origin() string
	// Open returns the cluster file of the backup. It may keep files in the directory.
	Open(ctx context.Context, directory string, network config.Network, timeScale float64) ([]byte, error)
	// Occupied reports whether the store that a cluster file names exists.
	Occupied(context.Context, config.Cluster) (bool, error)
	// Restore replaces the machine's store, CA and images, and returns a report.
	Restore(context.Context, config.Cluster) ([]string, error)
	Close(context.Context) error
}

// Files of a restore, in the machine's state.
const (
	restoreCaches = "restore"
	restoreRecord = "restore.json"
)

// restoration records that the machine's store and CA come from a restore. Until Report is set,
// they are incomplete, and the next attempt replaces them.
type restoration struct {
	Origin string   `json:"origin"`
	Store  string   `json:"store"` // the store's location
	Report []string `json:"report,omitempty"`
}

// clusterKeys are the keys of the cluster file that describe the cluster, and not its machines.
var clusterKeys = []string{
	"scheduler.cpu_ratio", "scheduler.memory_ratio", "scheduler.disk_ratio", "scheduler.placement",
	"controller.cnci_idle", "controller.node_grace", "controller.queue", "controller.max_image_mib", "controller.keep_deleted",
	"network.blocked", "network.allowed", "storage.ceph", "storage.filesystems", "web.require_second_factor",
}

// restore gives a machine without a cluster the cluster file, the CA and the store of a backup. A
// restore that has finished is never repeated, because the cluster may have changed since.
func (m Machine) restore(ctx context.Context, first First) (report []string, err error) {
	archive := first.Restore
	record, err := statefile.ReadJSON[restoration](m.state(restoreRecord))
	begun, origin := err == nil, archive.Origin()
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case record.Report != nil && record.Origin == origin:
		return record.Report, nil
	case record.Report != nil, m.has(config.ControllerCertificate), m.Joined(), !begun && exists(m.pki().CAFile()):
		return nil, errHasCluster
	}
	defer func() {
		err = errors.Join(err, archive.Close(context.WithoutCancel(ctx)), os.RemoveAll(m.state(restoreCaches)))
	}()
	own, _ := config.Load(m.ClusterFile()) // a new machine has none, and settle reports a bad one
	saved, err := archive.Open(ctx, m.state(restoreCaches), own.Network, TimeScale())
	if err != nil {
		return nil, err
	}
	if err := first.inherit(saved, !exists(m.ClusterFile())); err != nil {
		return nil, err
	}
	if err := m.makeLone(); err != nil {
		return nil, err
	}
	settings, err := m.settle(ctx, first)
	switch {
	case err != nil:
		return nil, err
	case settings.Controller.Store.Memory:
		return nil, fmt.Errorf("%w: a store in memory cannot be restored; remove controller.store.memory from %s", cluster.ErrInvalid, m.ClusterFile())
	}
	// The cluster file may have been edited since an earlier attempt, and name another cluster's
	// etcd.
	store := fmt.Sprint(settings.Controller.Directory, settings.Controller.Store.Endpoints, settings.Controller.Store.Prefix)
	if occupied, err := archive.Occupied(ctx, settings); err != nil {
		return nil, err
	} else if occupied && record.Store != store {
		return nil, fmt.Errorf("%w: the store that %s names is not empty; name another, or remove the cluster with `ciao leave`", cluster.ErrConflict, m.ClusterFile())
	}
	record = restoration{Origin: origin, Store: store}
	if err := statefile.WriteJSON(m.state(restoreRecord), record, true); err != nil {
		return nil, err
	}
	if record.Report, err = archive.Restore(ctx, settings); err != nil {
		return nil, err
	}
	return record.Report, statefile.WriteJSON(m.state(restoreRecord), record, true)
}

// makeLone removes the other controllers from a cluster file that was copied from one of several.
func (m Machine) makeLone() error {
	settings, text, err := m.member().read()
	if err != nil || !settings.Replicated() {
		return nil // settle reports a bad file
	}
	if text, err = yamlfile.Set(text, map[string]any{"scheduler.addresses": []string{settings.OwnAddresses().Scheduler}}); err != nil {
		return err
	}
	if text, err = withoutReplica(text); err != nil {
		return err
	}
	_, err = WriteClusterFile(m.ClusterFile(), text)
	return err
}

var errHasCluster = fmt.Errorf("%w: this machine already has a cluster; restore on another machine, or remove that cluster with `ciao leave`", cluster.ErrConflict)

// checkNotRestoring keeps a plain init from starting a cluster with half of a backup.
func (m Machine) checkNotRestoring() error {
	if record, err := statefile.ReadJSON[restoration](m.state(restoreRecord)); err == nil && record.Report == nil {
		return fmt.Errorf("%w: a restore on this machine is unfinished; repeat `ciao init --restore`, or give it up with `ciao leave --force`", cluster.ErrConflict)
	}
	return nil
}

// inherit copies settings from a backup's cluster file into f. The cluster's name is always copied,
// because the restored store is valid only under that name, and so is the egress mode, as a
// default. If all is set, which suits a machine without a cluster file, it also copies the
// clusterKeys.
func (f *First) inherit(saved []byte, all bool) error {
	old, err := config.Parse("the backup's cluster file", saved)
	switch {
	case err != nil:
		return err
	case f.Name != "" && f.Name != old.Name:
		return fmt.Errorf("%w: the backup is of cluster %s, and a cluster cannot be renamed; omit --name", cluster.ErrInvalid, old.Name)
	}
	f.Name, f.savedExternal, f.keys = old.Name, old.Network.External, map[string]any{}
	var sections map[string]any
	if err := yaml.Load(saved, &sections); err != nil || !all {
		return err
	}
	for _, path := range clusterKeys {
		name, key, _ := strings.Cut(path, ".")
		section, _ := sections[name].(map[string]any)
		if section[key] == nil || key == "placement" && f.Placement != "" {
			continue
		}
		if f.keys[name] == nil {
			f.keys[name] = map[string]any{}
		}
		f.keys[name].(map[string]any)[key] = section[key]
	}
	return nil
}
