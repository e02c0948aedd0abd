// Package snapshot implements the use cases of snapshots, and the loops that take, delete and
// garbage-collect them on nodes. Start reading at [Create] and plan.
package snapshot

import (
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Request asks for a snapshot of either an instance or a volume, given by name or id.
type Request struct {
	Name     string // defaults to the subject's name and the time
	Instance string
	Volume   string
}

func (r Request) validate(tenant string) error {
	var problems cluster.Problems
	problems.AddIf(tenant == state.Operator, "tenant", "snapshots belong to a tenant; act as one")
	problems.AddIf(r.Name != "" && !cluster.ValidName(r.Name), "name", "%q must be 1 to 63 lower-case letters, digits and hyphens, with no hyphen at either end", r.Name)
	problems.AddIf(r.Name == subject.LatestRef, "name", "%q means the newest copy in a rollback; choose another", r.Name)
	problems.AddIf((r.Instance == "") == (r.Volume == ""), "instance", "name either an instance or a volume")
	return problems.Err()
}

// Create records a snapshot, and charges the size of its disks and volumes to the tenant.
func Create(tx store.Tx, site state.Site, tenant string, request Request) (cluster.Snapshot, error) {
	if err := request.validate(tenant); err != nil {
		return cluster.Snapshot{}, err
	}
	if site.Volatile {
		return cluster.Snapshot{}, state.Conflictf("this cluster keeps its state in memory, so a restart would delete the snapshot; ask an operator to remove controller.store.memory")
	}
	live, err := describe(tx, tenant, request.Instance, request.Volume)
	if err != nil {
		return cluster.Snapshot{}, err
	}
	if err := subject.CheckNode(tx, live.Node, cluster.FeatureSnapshots); err != nil {
		return cluster.Snapshot{}, err
	}
	if n, err := state.Nodes.Get(tx, live.Node); err == nil && n.State == cluster.NodeMissing {
		return cluster.Snapshot{}, state.Conflictf("the data is on node %s, which is not connected; try again when it is back", state.NodeName(n))
	}
	s := cluster.Snapshot{
		ID:       uuid.NewString(),
		Name:     request.Name,
		Tenant:   tenant,
		State:    cluster.CopyPending,
		Subject:  live.Subject,
		Node:     live.Node,
		SizeMiB:  live.SizeMiB,
		Warnings: subject.Omissions(live.Subject),
		Created:  time.Now().UTC(),
	}
	if s.Name == "" {
		noun, _, name := s.Subject.Identify()
		if name == "" {
			name = noun
		}
		s.Name = subject.SnapshotName(tx, tenant, name, s.Created)
	}
	return s, state.Snapshots.Add(tx, s)
}

func describe(r store.Reader, tenant, instance, volume string) (subject.Live, error) {
	if instance != "" {
		i, err := state.Instances.Find(r, tenant, instance)
		if err != nil {
			return subject.Live{}, err
		}
		return subject.OfInstance(r, i, nil)
	}
	v, err := state.Volumes.Find(r, tenant, volume)
	if err != nil {
		return subject.Live{}, err
	}
	return subject.OfVolume(r, v)
}

// Delete begins to erase a snapshot, or cancels one that is being taken.
func Delete(tx store.Tx, s *cluster.Snapshot) error {
	if err := subject.CheckUnused(tx, s.Tenant, s.ID); err != nil {
		return fmt.Errorf("snapshot %q: %w", s.Name, err)
	}
	if r, err := state.Restores.Get(tx, s.Restore); err == nil && r.State != cluster.CopyFailed && r.Finished.IsZero() {
		return fmt.Errorf("snapshot %q: %w", s.Name, state.Conflictf("a rollback is keeping its data in it; wait until that has finished"))
	}
	s.State, s.Reason, s.Progress = cluster.CopyDeleting, "", cluster.CopyProgress{}
	return state.Snapshots.Put(tx, *s)
}

// put stores a snapshot with an event about it.
func put(tx store.Tx, s cluster.Snapshot, severity cluster.Severity, reason, predicate string) error {
	return errors.Join(state.Snapshots.Put(tx, s), tell(tx, s, severity, reason, predicate))
}

func tell(tx store.Tx, s cluster.Snapshot, severity cluster.Severity, reason, predicate string) error {
	event := cluster.Event{Severity: severity, Tenant: s.Tenant, Node: s.Node, Reason: reason, Message: "Snapshot " + s.Name + " " + predicate}
	if s.State == cluster.CopyFailed {
		event.Summary = "Snapshot " + s.Name + " has failed"
	}
	if s.Subject.Instance != nil {
		event.Instance = s.Subject.Instance.ID
	}
	return state.PutEvent(tx, event)
}
