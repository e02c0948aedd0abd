package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// leaving is a file that says that nothing kept the machine in its cluster. After an interrupted
// attempt, the daemons that could say so again may be gone, or the cluster may have forgotten it.
// As long as they answer, what they say counts.
const leaving = "leaving"

// Leave takes this machine out of its cluster and removes all that ciao has made on it. Its
// instances go to other nodes first. The first machine can leave when it is the only one, and the
// cluster ends with it. force gives up what is left: instances, or a cluster that does not answer.
//
// It may be repeated after whatever went wrong. On a machine that belongs to no cluster it removes
// what is left.
func (m Machine) Leave(ctx context.Context, force bool) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w: this changes daemons and networks of the machine: run it as root (`sudo ciao leave`)", cluster.ErrPermission)
	}
	settings, err := config.Load(m.ClusterFile())
	if errors.Is(err, fs.ErrNotExist) {
		if !exists(m.pki().Directory) {
			return errNoMember
		}
		return m.removeFiles() // an interrupted one came as far
	}
	if err != nil {
		return err
	}
	unlock, err := m.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	first := exists(m.pki().CAKeyFile())
	if !force {
		if first {
			err = m.last(ctx)
		} else if m.Joined() {
			err = m.member().HandOver(ctx, false)
		}
	}
	if exists(m.state(leaving)) && (errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrPermission)) {
		err = nil // an interrupted attempt has heard that nothing is in the way
	}
	if err != nil {
		return fmt.Errorf("%w; --force leaves all the same", err)
	}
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
	if !first && m.Joined() {
		if err := m.member().Forget(ctx, force); err != nil && !force {
			return err
		}
	}
	if err := m.removeRemains(ctx, settings); err != nil {
		return err
	}
	return m.removeFiles()
}

// last refuses to end a cluster that has other machines or instances.
func (m Machine) last(ctx context.Context) error {
	how, found := m.Operator()
	if !found {
		return nil // an interrupted one is made no more
	}
	operator, err := client.New(how)
	if err != nil {
		return err
	}
	defer operator.Close()
	id, err := m.member().ID()
	if err != nil {
		return err
	}
	nodes, err := operator.Nodes(ctx, "")
	if err != nil {
		return err
	}
	instances := 0
	for _, node := range nodes {
		if node.ID != id {
			return fmt.Errorf("%w: %s belongs to this cluster, which ends with this machine: `ciao leave` there first", cluster.ErrConflict, node.Hostname)
		}
		instances += node.Instances
	}
	if instances > 0 {
		return fmt.Errorf("%w: the cluster ends with this machine, and it has %d instances: delete them first", cluster.ErrConflict, instances)
	}
	return nil
}

// removeRemains removes what the launcher has made outside its directory.
func (m Machine) removeRemains(ctx context.Context, settings config.Cluster) error {
	id, err := m.member().ID()
	if err != nil || id == "" {
		return err
	}
	if err := closePorts(ctx, settings); err != nil {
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
	for _, name := range []string{"scheduler", "controller", "launcher", "daemons", leaving, "lock"} {
		problems = append(problems, os.RemoveAll(m.state(name)))
	}
	problems = append(problems, os.RemoveAll(m.AdminFile()), os.RemoveAll(m.pki().Directory))
	for _, directory := range []string{m.file("var/lib/ciao"), filepath.Dir(m.ClusterFile())} {
		_ = os.Remove(directory) // it fails where something else lives there, such as templates
	}
	return errors.Join(problems...)
}
