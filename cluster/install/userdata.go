package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/edge/host"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
)

// SaveBackup stores what write writes as a new, verified backup file.
type SaveBackup func(file string, write func(io.Writer) error) error

// refuseLocalData returns an error that lists the user data in this machine's files, if there is
// any. cause is why the controller cannot list it, or nil; the error includes it.
func refuseLocalData(settings config.Cluster, cause error) error {
	items, err := launcher.LocalData(settings.Launcher.Directory)
	if err != nil {
		return err
	}
	volumes, err := local.IDs(settings.Launcher.StorageDirectory())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, id := range volumes {
		items = append(items, "volume "+id)
	}
	for _, id := range worker.Snapshots(settings.Launcher.StorageDirectory()) {
		items = append(items, "snapshot "+id)
	}
	if exists(settings.Controller.Directory) {
		items = slices.Insert(items, 0, "the cluster's store and uploaded images in "+settings.Controller.Directory)
	}
	if cause == nil {
		return cluster.WouldLose(items)
	}
	if err := cluster.WouldLose(items); err != nil {
		return fmt.Errorf("%w; %s", cause, err.Error()) // the cause decides the exit code
	}
	return cause
}

// endCluster refuses to end a cluster that has other machines or user data. If tenants or workloads
// are left, it saves the store and returns the name of the backup.
func (m Machine) endCluster(ctx context.Context, settings config.Cluster, save SaveBackup) (backup string, err error) {
	how, found := m.Operator()
	if !found {
		if exists(m.state(leaving)) {
			return "", nil
		}
		return "", refuseLocalData(settings, nil)
	}
	operator, err := client.New(how)
	if err != nil {
		return "", err
	}
	defer operator.Close()
	if err := m.last(ctx, operator); errors.Is(err, cluster.ErrConflict) {
		return "", err
	} else if err != nil {
		return "", refuseLocalData(settings, err)
	}
	return m.saveStore(ctx, operator, settings.Name, save, "")
}

// last returns an error unless this machine is the only one of a cluster without instances, volumes
// and images.
func (m Machine) last(ctx context.Context, operator *client.Client) error {
	id, err := m.member().ID()
	if err != nil {
		return err
	}
	nodes, err := operator.Nodes(ctx, "")
	if err != nil {
		return err
	}
	for _, node := range nodes {
		// earlier releases listed a deleted node again, without a name
		if node.ID != id && (node.Hostname != "" || node.State != cluster.NodeMissing) {
			return fmt.Errorf("%w: %s belongs to this cluster, which ends with this machine: `ciao leave` there first", cluster.ErrConflict, node.Hostname)
		}
	}
	items, err := clusterData(ctx, operator, func(api.Instance) bool { return false })
	if err == nil && len(items) == 0 && id != "" { // what only the node has
		var self api.Self
		if self, err = m.member().self(ctx); errors.Is(err, cluster.ErrNotFound) {
			err = nil
		}
		items = self.LocalData
	}
	if err != nil {
		return err
	}
	if err := cluster.WouldLose(items); err != nil {
		return fmt.Errorf("the cluster ends with this machine: %w; delete it first", err)
	}
	return nil
}

// clusterData lists the instances, volumes and images of all tenants, except ignored instances.
func clusterData(ctx context.Context, operator *client.Client, ignored func(api.Instance) bool) (items []string, err error) {
	tenants, err := operator.Tenants(ctx)
	if err != nil {
		return nil, err
	}
	owners := map[string]string{}
	for _, tenant := range tenants {
		owners[tenant.ID] = " of tenant " + tenant.Name
	}
	instances, err := operator.Instances(ctx, client.InstanceFilter{})
	if err != nil {
		return nil, err
	}
	for _, i := range instances {
		if i.State != cluster.Deleting && !ignored(i) {
			items = append(items, "instance "+i.Name+owners[i.Tenant])
		}
	}
	volumes, err := operator.Volumes(ctx)
	if err != nil {
		return nil, err
	}
	for _, v := range volumes {
		if v.State != cluster.VolumeDeleting && v.State != cluster.VolumeLost && v.State != cluster.VolumeFailed {
			items = append(items, "volume "+cmp.Or(v.Name, v.ID)+owners[v.Tenant])
		}
	}
	images, err := operator.Images(ctx)
	for _, image := range images {
		items = append(items, "image "+image.Name+owners[image.Tenant])
	}
	return items, err
}

// saveStore saves a store that has tenants or workloads, and returns the name of the backup. The
// ignored tenant and the workloads of an edge's guests do not count.
func (m Machine) saveStore(ctx context.Context, operator *client.Client, name string, save SaveBackup, ignored string) (string, error) {
	tenants, err := operator.Tenants(ctx)
	if err != nil {
		return "", err
	}
	workloads, err := operator.Workloads(ctx)
	tenants = slices.DeleteFunc(tenants, func(t api.Tenant) bool { return t.Name == ignored })
	workloads = slices.DeleteFunc(workloads, host.ManagesWorkload)
	if err != nil || len(tenants)+len(workloads) == 0 {
		return "", err
	}
	file := m.file(fmt.Sprintf("var/backups/ciao-%s-%s.backup", name, time.Now().UTC().Format("20060102-150405.000")))
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return "", err
	}
	err = save(file, func(w io.Writer) error { return operator.Snapshot(ctx, w) })
	return file, cluster.Wrap(err, "save the store")
}
