package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/host"
)

// EdgeExit says how a member leaves its edge.
type EdgeExit struct {
	// Force deletes data, and gives up containers whose hosts do not answer.
	Force    bool
	Save     SaveBackup
	Progress func(edgeapi.Progress)
}

// ExitEdge deletes the containers that this member asked for and those that it hosts, and then
// removes everything that ciao has created on the machine. Without Force, it changes nothing if
// data would be lost or a host does not answer. It can be repeated after any failure.
//
// If the operator has added tenants to the member's cluster, its store is saved in backup.
func (m Machine) ExitEdge(ctx context.Context, exit EdgeExit) (backup string, err error) {
	if os.Geteuid() != 0 {
		return "", errNotRoot
	}
	settings, err := config.Load(m.ClusterFile())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err = m.removeLeftovers(exit.Force); errors.Is(err, errNoMember) {
			err = errNoEdge
		}
		return "", err
	case err != nil:
		return "", err
	case !settings.Edge.Enabled():
		return "", fmt.Errorf("%w: this machine belongs to a cluster, not to an edge: use `ciao leave`", cluster.ErrConflict)
	}
	unlock, err := m.lock(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()
	switch {
	case exists(m.state(leaving)): // an interrupted attempt has emptied the member
	case exit.Force:
		err = m.emptyMemberByForce(ctx, exit.Progress)
	default:
		backup, err = m.emptyMember(ctx, settings, exit)
	}
	if err != nil {
		return "", err
	}
	return backup, m.dismantle(ctx, settings, false, exit.Force)
}

// emptyMember checks the member's cluster, and then has the daemon check and delete the containers.
func (m Machine) emptyMember(ctx context.Context, settings config.Cluster, exit EdgeExit) (backup string, err error) {
	if !exists(settings.PKI.EdgeTenantFile()) { // the set-up was interrupted before the daemon ran
		return "", overridable(refuseLocalData(config.Cluster{Launcher: settings.Launcher}, nil))
	}
	daemon, err := m.Edge()
	if err != nil {
		return "", err
	}
	how, _ := m.Operator() // client.New reports what is missing
	operator, err := client.New(how)
	if err != nil {
		return "", overridable(err)
	}
	defer operator.Close()
	if err := refuseOtherData(ctx, operator); err != nil {
		return "", overridable(err)
	}
	if _, err := daemon.Members(ctx); err != nil {
		return "", overridable(err)
	}
	if err := daemon.Exit(ctx, edgeapi.ExitRequest{Check: true}, nil); err != nil {
		return "", err // it names --force
	}
	// Last, because the daemon describes containers better. This finds what a restored store lacks.
	if err := m.refuseNodeData(ctx); err != nil {
		return "", overridable(err)
	}
	if err := daemon.Exit(ctx, edgeapi.ExitRequest{}, exit.Progress); err != nil {
		return "", err
	}
	return m.saveStore(ctx, operator, settings.Name, exit.Save, edgeapi.Tenant)
}

// emptyMemberByForce also succeeds without the daemon.
func (m Machine) emptyMemberByForce(ctx context.Context, progress func(edgeapi.Progress)) error {
	daemon, err := m.Edge()
	if err != nil || !exists(m.pki().EdgeTenantFile()) {
		return err
	}
	if daemon.Exit(ctx, edgeapi.ExitRequest{Force: true}, progress) != nil && ctx.Err() == nil {
		progress(edgeapi.Progress{Message: "warning: this member's daemon has failed, so the containers that it asked for may keep running on other members"})
	}
	return ctx.Err()
}

// refuseOtherData refuses to delete what the operator has created in the member's cluster.
func refuseOtherData(ctx context.Context, operator *client.Client) error {
	items, err := clusterData(ctx, operator, host.Manages)
	if err != nil {
		return err
	}
	return cluster.WouldLose(items)
}

// refuseNodeData refuses to delete the data that the controller lists for this node.
func (m Machine) refuseNodeData(ctx context.Context) error {
	self, err := m.member().self(ctx)
	if err != nil {
		return err
	}
	return cluster.WouldLose(self.LocalData)
}
