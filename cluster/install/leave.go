package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/ingress/host"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/cluster/node/data/worker"
	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// leaving is a file that says that nothing kept the machine in its cluster. After an interrupted
// attempt, the daemons that could say so again may be gone, or the cluster may have forgotten it.
// As long as they answer, what they say counts.
const leaving = "leaving"

// Leave takes this machine out of its cluster and removes all that ciao has made on it. Its running
// containers and processes go to other nodes first. It refuses to delete other user data, and then
// changes nothing. force gives that up, and also leaves a cluster that does not answer.
//
// One of several controllers is demoted first, unless that would cost the quorum. The last one can
// leave when it is the only machine, and the cluster ends with it. Without force, a store with
// tenants or workloads is saved first; backup is the name of that file.
//
// It may be repeated after whatever went wrong. On a machine that belongs to no cluster it removes
// what is left.
func (m Machine) Leave(ctx context.Context, force bool, save SaveBackup) (backup string, err error) {
	return m.leave(ctx, force, save, nil)
}

// LeaveWithData is [Machine.Leave] without force that first moves the node's data to other nodes,
// and reports the progress of that. What cannot move is an error, and the machine then stays.
func (m Machine) LeaveWithData(ctx context.Context, save SaveBackup, report func(api.Node)) (backup string, err error) {
	return m.leave(ctx, false, save, report)
}

// leave moves the node's data unless moving is nil.
func (m Machine) leave(ctx context.Context, force bool, save SaveBackup, moving func(api.Node)) (backup string, err error) {
	if os.Geteuid() != 0 {
		return "", fmt.Errorf("%w: this command changes the machine's daemons and network: run it as root (`sudo ciao leave`)", cluster.ErrPermission)
	}
	settings, err := config.Load(m.ClusterFile())
	if errors.Is(err, fs.ErrNotExist) {
		return "", m.removeLeftovers(force)
	}
	if err != nil {
		return "", err
	}
	if settings.Edge.Enabled() {
		return "", fmt.Errorf("%w: this machine is a member of an edge: use `ciao edge exit`", cluster.ErrConflict)
	}
	unlock, err := m.lock(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()
	last := m.lastController(ctx, settings)
	switch {
	case force && !last:
		_ = m.demote(ctx, settings, demoteLimit) // it leaves whatever the outcome
	case force:
	case last:
		backup, err = m.endCluster(ctx, settings, save)
	default:
		err = m.handOver(ctx, settings, moving)
	}
	if exists(m.state(leaving)) && (errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrPermission)) {
		err = nil // an interrupted attempt has heard that nothing is in the way
	}
	switch {
	case moving != nil && errors.Is(err, cluster.ErrTimeout): // the moves continue
		return "", err
	case moving != nil && err != nil: // the user wants to keep the data
		return "", fmt.Errorf("%w; nothing was deleted, so repeat the command once that is remedied", err)
	case err != nil:
		return "", overridable(err)
	}
	return backup, m.dismantle(ctx, settings, !last && m.Joined(), force)
}

// Deletions returns the number of deleted volumes and instances whose data is still on this
// machine. Leave purges them.
func (m Machine) Deletions() int {
	settings, err := config.Load(m.ClusterFile())
	if err != nil {
		return 0
	}
	return trash.Count(settings.Launcher.StorageDirectory())
}

// overridable adds the remedy to a refusal.
func overridable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w; use --force to leave anyway, which deletes the data on this machine", err)
}

// removeLeftovers cleans a machine without a cluster file. An interrupted Leave may have removed
// that file; if somebody else did, user data may still be there.
func (m Machine) removeLeftovers(force bool) error {
	if !exists(m.pki().Directory) {
		m.removeEmptyDirectories()
		return errNoMember
	}
	if !force && !exists(m.state(leaving)) {
		var settings config.Cluster
		settings.Launcher.Directory, settings.Controller.Directory = m.state("launcher"), m.state("controller")
		if err := refuseLocalData(settings, nil); err != nil {
			return overridable(err)
		}
	}
	return m.removeFiles()
}

// handOver moves this node's instances to other nodes, unless user data would be lost. The
// controller knows that data by name; where it cannot tell, the machine's own files do. Unless
// moving is nil, the data moves first.
func (m Machine) handOver(ctx context.Context, settings config.Cluster, moving func(api.Node)) error {
	if !m.Joined() {
		return refuseLocalData(settings, nil)
	}
	self, err := m.member().self(ctx)
	if errors.Is(err, cluster.ErrNotFound) { // the node was deleted
		err = nil
	}
	if self.LocalData == nil {
		if settings.Replicated() { // the other controllers have the store and the images
			settings.Controller.Directory = ""
		}
		err = refuseLocalData(settings, err)
	}
	if err == nil && moving != nil {
		err = m.member().moveData(ctx, moving)
	}
	if err == nil {
		err = m.member().HandOver(ctx, false)
	}
	if errors.Is(err, cluster.ErrConflict) && moving == nil && len(self.LocalData) > 0 {
		return fmt.Errorf("%w; `ciao leave --with-data` moves it to other nodes", err)
	}
	if err != nil {
		return err
	}
	// A node that is not connected, as during a change of the leader, is deleted before its member.
	return m.demote(ctx, settings, emptyLimit)
}

// dismantle stops the daemons and removes everything. With tell, the cluster deletes the node.
func (m Machine) dismantle(ctx context.Context, settings config.Cluster, tell, force bool) error {
	if err := statefile.Write(m.state(leaving), nil, true); err != nil {
		return err
	}
	supervision, err := m.supervision(settings.Name)
	if err != nil {
		return err
	}
	if err := supervise.New(supervision).Remove(ctx); err != nil {
		return err
	}
	if tell {
		if err := m.member().Forget(ctx, force); err != nil && !force {
			return err
		}
	}
	if err := m.removeRemains(ctx, settings); err != nil {
		return err
	}
	volumes := settings.Launcher.StorageDirectory() // it may be elsewhere
	if err := trash.Remove(volumes); err != nil {
		return err
	}
	if err := worker.RemoveCopies(volumes); err != nil {
		return err
	}
	if err := os.RemoveAll(host.Directory(settings.Launcher.Directory)); err != nil { // it has private keys, and may be elsewhere
		return err
	}
	if settings.Edge.Enabled() { // it has the edge's CA key, and may be elsewhere
		if err := os.RemoveAll(settings.Edge.StateDirectory()); err != nil {
			return err
		}
	}
	return m.removeFiles()
}

// removeRemains removes what the launcher has made outside its directory.
func (m Machine) removeRemains(ctx context.Context, settings config.Cluster) error {
	if exists(m.pki().CAKeyFile()) {
		if err := sandbox.Release(ctx, sandbox.ControllerMark(settings.Name)); err != nil {
			return err
		}
	}
	id, err := m.member().ID()
	if err != nil || id == "" {
		return err
	}
	if err := errors.Join(closePorts(ctx, settings), m.closeProbePort(ctx)); err != nil {
		return err
	}
	return Remains{
		Cluster: settings.Name, Node: id, Directory: settings.Launcher.Directory, Engine: settings.Launcher.Docker,
		Underlay: settings.Network.Underlay, Machine: !settings.Network.Isolated, Shared: settings.Network.External == config.SharedAddress,
	}.Remove(ctx)
}

// removeFiles removes the cluster file first: where that is missing, only files are left.
func (m Machine) removeFiles() error {
	problems := []error{os.RemoveAll(m.ClusterFile())}
	for _, name := range []string{"scheduler", "controller", "launcher", "edge", "daemons", restoreCaches, restoreRecord, leaving, "lock"} {
		problems = append(problems, removeExceptMountPoints(m.state(name)))
	}
	problems = append(problems, os.RemoveAll(m.AdminFile()), os.RemoveAll(m.pki().Directory))
	m.removeEmptyDirectories()
	return errors.Join(problems...)
}

// removeExceptMountPoints is os.RemoveAll, but accepts that mount points remain, such as that of a
// disk for volumes, if they are empty.
func removeExceptMountPoints(path string) error {
	failure := os.RemoveAll(path)
	if !errors.Is(failure, syscall.EBUSY) {
		return failure
	}
	return filepath.WalkDir(path, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return failure
		}
		return nil
	})
}

func (m Machine) removeEmptyDirectories() {
	for _, directory := range []string{m.file("var/lib/ciao"), filepath.Dir(m.ClusterFile())} {
		_ = syscall.Rmdir(directory) // it fails if the operator keeps files there, such as templates
	}
}
