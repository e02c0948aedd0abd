package recovery

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/subject"
	"github.com/ciaocloud/ciao/cluster/store"
)

var errNotRequested = errors.New("it has a backup, so the instance is stopped instead of starting empty; repeat this with --restore")

// ownBackup returns the backup from which an instance's root disk or VOLUME directories would be
// restored. UEFI variables alone do not count: a VM with its disks in Ceph must fail over.
func ownBackup(r store.Reader, i cluster.Instance) (subject.Copy, bool) {
	if i.Desired == cluster.WantDeleted || i.Retired || i.Job != "" || i.Restoring != "" || subject.OptedOut(i) {
		return subject.Copy{}, false
	}
	b, found := LatestBackup(r, i.Tenant, i.ID, "")
	if !found {
		return b, false
	}
	uncovered := ownParts(r, i.ID)
	return b, slices.ContainsFunc(b.Parts, func(p cluster.Part) bool { return p.Role != cluster.PartVariables && uncovered(p) })
}

// holdForRestore keeps an instance from starting empty, which would also make its next backup an
// empty one.
func (s *step) holdForRestore(i cluster.Instance) error {
	s.giveUp("the data of instance "+i.Name, i.Tenant, errNotRequested)
	const reason = "its data was lost with node %s; `ciao rollback instance %s --to latest` restores it, and `ciao start instance %[2]s` starts it empty"
	return s.stop(i, fmt.Sprintf(reason, s.name, i.Name))
}

// stop holds an instance that has lost its own data, and tells its tenant.
func (s *step) stop(i cluster.Instance, reason string) error {
	subject.Hold(&i, s.node, reason, s.now)
	event := state.InstanceEvent(i, cluster.Error, "DataLost", "Instance "+i.Name+" is stopped: "+reason+".")
	return errors.Join(state.Instances.Put(s.tx, i), state.PutEvent(s.tx, event))
}

// EmptyStartEvent names the last backup with the lost data of a held instance that a user starts.
// The event is empty for any other instance.
func EmptyStartEvent(r store.Reader, i cluster.Instance) cluster.Event {
	if !subject.IsHeld(i) {
		return cluster.Event{}
	}
	b, found := ownBackup(r, i)
	if !found {
		return cluster.Event{}
	}
	const message = "Instance %s starts without its lost data, which is in %s. Its next backup becomes `latest`, and retention may then delete that one."
	return state.InstanceEvent(i, cluster.Warning, "StartedEmpty", fmt.Sprintf(message, i.Name, b.Title))
}
