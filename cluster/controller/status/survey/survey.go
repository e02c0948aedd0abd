// Package survey finds the resources that need attention, for `ciao status` and for lists, by
// applying the rules of package attention to the store. Of instances that the report groups
// together, it reads only one row.
package survey

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/apps/service"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/nodes/lostnode"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/status/attention"
	"github.com/ciaocloud/ciao/cluster/controller/status/search"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Survey looks at one snapshot of the store at one time.
type Survey struct {
	Store store.Reader
	Now   time.Time
	Vault route.Opener // reads the tenants' own certificates
	// Overcommit is the cluster's; zero is cluster.DefaultOvercommit.
	Overcommit cluster.Overcommit
	// Space is as in Machines, from which a report takes it.
	Space func(node string) cluster.Space
}

// Instance returns the concern of an instance, or nil. The following methods do the same.
func (s Survey) Instance(i cluster.Instance) *cluster.Concern {
	c := attention.Instance(i, s.dataOf(i), s.Now)
	if c != nil && c.Cause == cluster.CauseLost {
		c.Next = s.recoveryOfInstance(i)
	}
	if c != nil && c.Cause == cluster.CauseMissing && state.SharedStorage(s.Store, i.ID) != "" {
		if f := state.FailoverOf(s.Store, i); f.Wanted && f.Possible() {
			c.Next.Advice = attention.AwaitFailover(lostnode.Obstacle(s.Store, cmp.Or(s.Overcommit, cluster.DefaultOvercommit()), i))
		}
	}
	if c != nil && c.Cause == cluster.CauseNoNode {
		if restore, _ := state.RestoreOf(s.Store, i); restore.Reason != "" {
			c.Detail = "its restore is " + restore.Reason
		}
		if names := state.GrantsOfGroup(s.Store, i); len(names) > 0 {
			c.Next.Advice = "Only the nodes of its grants can run it. Ask an operator to make one available, or to add one with " + state.AddNodeCommand(s.Store, i.Tenant, names...)
		}
		for v := range state.Volumes.By(s.Store, state.ByInstance, i.ID) {
			if node := s.cordoned(v.Node); v.Stays() && node != "" {
				c.Next.Advice = "Its volume " + state.VolumeName(v) + " is on an evacuated node. " + attention.Uncordon(node) + ", or move the volume"
			} else if n := state.Nodes.Peek(s.Store, v.Node); v.Stays() && n != nil && n.Impaired {
				c.Next.Advice = "Ask an operator to repair that node"
			}
		}
	}
	return c
}

// dataOf returns the state of an instance's own data and volumes.
func (s Survey) dataOf(i cluster.Instance) attention.Data {
	switch restore, waits := state.RestoreOf(s.Store, i); {
	case waits && restore.State == cluster.CopyFailed:
		return attention.DataRestoreFailed
	case waits && restore.Node == "" && restore.Reason != "":
		return attention.DataRestoreUnplaced
	case waits:
		return attention.DataRestoring
	case (i.Probe.Fails() || i.Check.Fails()) && s.isMissing(i.Node):
		return attention.DataOnMissingNode
	case i.Node != "":
		return attention.DataIntact
	}
	for v := range state.Volumes.By(s.Store, state.ByInstance, i.ID) {
		if v.State == cluster.VolumeLost {
			return attention.DataLost
		}
	}
	return attention.DataIntact
}

// examiner returns the function that gives an instance's present finding. It reads only the rows of
// the few instances whose data is lost or being restored, or that fail on a missing node.
func (s Survey) examiner() func(search.Glance) *attention.Finding {
	affected := map[string]bool{}
	mark := func(v cluster.Volume) {
		for _, id := range v.Users() {
			affected[id] = true
		}
	}
	for v := range state.Volumes.By(s.Store, state.ByState, string(cluster.VolumeLost)) {
		mark(v)
	}
	for restore := range state.UnfinishedRestores(s.Store) {
		affected[restore.Instance] = true
		for _, part := range restore.Parts {
			v, _ := state.Volumes.Get(s.Store, part.Volume) // other parts have no volume
			mark(v)
		}
	}
	return func(g search.Glance) *attention.Finding {
		if affected[g.ID] || g.Finding.FailsCheck() && s.isMissing(g.Node) {
			return g.Finding.At(s.Now, s.dataOf(g.Row(s.Store)))
		}
		return g.Finding.At(s.Now, attention.DataIntact)
	}
}

// group counts instances that share an entry of the report, and keeps the worst.
type group struct {
	attention.Members
	count  int
	last   search.Glance // in order of names
	spread bool          // they are on several nodes
	worst  search.Glance
	error  bool // the severity of worst

	troubled []string          // ids
	images   map[string]string // the id of one instance for each version of an image
}

// add prefers errors, then the newest revision, then the first name.
func (g *group) add(i search.Glance, f *attention.Finding) {
	g.spread = g.spread || g.count > 0 && g.last.Node != i.Node
	if g.count++; g.count == 1 || g.last.Before(i) {
		g.last = i
	}
	switch {
	case i.Ready:
		g.Ready++
	case i.Completed:
		g.Completed++
	}
	if i.FailedPull != nil && !i.FailedPull.Since.Before(g.FailedPull.Since) {
		g.FailedPull = *i.FailedPull
	}
	if i.Image != "" && g.images[i.Image] == "" && i.State == cluster.Active {
		if g.images == nil {
			g.images = map[string]string{}
		}
		g.images[i.Image] = i.ID
	}
	if f == nil {
		return
	}
	g.troubled = append(g.troubled, i.ID)
	isError := f.Severity == cluster.Error
	newer := cmp.Compare(i.Revision, g.worst.Revision)
	if g.Troubled++; g.Troubled == 1 || isError && !g.error || isError == g.error && (newer > 0 || newer == 0 && i.Before(g.worst)) {
		g.worst, g.error = i, isError
	}
}

// members completes a group, which may be nil.
func (s Survey) members(g *group) attention.Members {
	if g == nil {
		return attention.Members{}
	}
	if g.Troubled > 0 {
		g.Worst, g.Revision = s.Instance(g.worst.Row(s.Store)), g.worst.Revision
	}
	return g.Members
}

func (s Survey) groupOf(index, id string) *group {
	g, examine := &group{}, s.examiner()
	for i := range search.Members(s.Store, index, id) {
		g.add(i, examine(i))
	}
	return g
}

// Service returns the concern of a service.
func (s Survey) Service(row cluster.Service) *cluster.Concern {
	return s.service(row, s.groupOf(state.ByService, row.ID))
}

func (s Survey) service(row cluster.Service, g *group) *cluster.Concern {
	var blocker attention.Blocker
	if row.Waits() {
		if status := service.StatusOf(s.Store, row); len(status.WaitsFor) > 0 && status.Failure != nil {
			_, exists := state.ServiceNamed(s.Store, row.Tenant, status.Failure.Service)
			blocker = attention.Blocker{Service: status.Failure.Service, Reason: status.Failure.Reason, Exists: exists}
		}
	}
	members := s.members(g)
	members.Reversible, members.Accepted = service.Reversible(row), s.rollbackAccepted(row)
	if c := attention.Service(row, members, blocker, s.Now); c != nil {
		return c
	}
	if open, problem := state.LocateIngressPorts(s.Store, row); problem != "" && row.Spec.Count > 0 {
		return attention.Unpublished(row, len(open), problem)
	}
	return cmp.Or(s.otherImage(row, g), s.crowding(row, g))
}

// rollbackAccepted reports whether a deployment has succeeded since a service was rolled back, and
// has withdrawn the workload that failed. A deployment of other services leaves that stored.
func (s Survey) rollbackAccepted(row cluster.Service) bool {
	if row.Rollout.State != cluster.RolloutRolledBack {
		return false
	}
	source, noSource := state.Sources.Find(s.Store, row.Tenant, row.Spec.Project)
	stored, noWorkload := state.Workloads.Get(s.Store, row.Current.Workload)
	stored.Spec.OnExit = row.Current.Spec.OnExit // a service has another default
	return noSource == nil && noWorkload == nil && source.State == cluster.SourceDeployed && source.Changed.After(row.Rollout.Started) &&
		len(state.Differences(stored.Spec, row.Current.Spec)) == 0
}

// otherImage finds an instance that runs another version of its image than was deployed.
func (s Survey) otherImage(row cluster.Service, g *group) *cluster.Concern {
	if g == nil || row.Rollout.Active() || row.Deleting {
		return nil
	}
	for _, version := range slices.Sorted(maps.Keys(g.images)) {
		if version == row.Current.Pin.Version() {
			continue
		}
		if i, _ := state.PeekInstance(s.Store, g.images[version]); i.Revision == row.Current.Number && i.Pin.Differs(row.Current.Pin) {
			return attention.OtherImage(row, i)
		}
	}
	return nil
}

// Source returns the concern of a project's last deployment.
func (s Survey) Source(row cluster.Source) *cluster.Concern {
	return attention.Source(row, state.Services.By(s.Store, state.ByTenant, row.Tenant), s.Now)
}

// Job returns the concern of a job.
func (s Survey) Job(row cluster.Job) *cluster.Concern {
	return attention.Job(row, s.members(s.groupOf(state.ByJob, row.ID)))
}

// Volume returns the concern of a volume.
func (s Survey) Volume(v cluster.Volume) *cluster.Concern {
	return s.volume(v, backup.LastScheduledRun(s.Store, v.Tenant))
}

func (s Survey) volume(v cluster.Volume, lastRun time.Time) *cluster.Concern {
	facts := attention.VolumeFacts{
		NodeMissing: s.OnMissingNode(v),
		Unprotected: v.Created.Before(lastRun) && backup.Unprotected(s.Store, v),
	}
	if v.CephFiles() {
		facts.UsedMiB = s.UsedMiB(v)
	}
	c := attention.Volume(v, facts)
	if c != nil && c.Cause == cluster.CauseLost {
		c.Next = s.recoveryOfVolume(v)
	}
	return c
}

// OnMissingNode reports whether a volume's data is on a node that does not answer.
func (s Survey) OnMissingNode(v cluster.Volume) bool { return state.Losable(v) && s.isMissing(v.Node) }

func (s Survey) isMissing(node string) bool {
	n, _ := state.Nodes.Get(s.Store, node)
	return n.State == cluster.NodeMissing
}

// Repository returns the concern of a repository.
func (s Survey) Repository(r cluster.Repository) *cluster.Concern {
	return attention.Repository(r, backup.Overdue(r, s.Now))
}

// Move returns the concern of a move.
func (s Survey) Move(m cluster.Move) *cluster.Concern {
	repeated := false
	if m.Phase == cluster.MoveFailed {
		for other := range state.Moves.By(s.Store, state.ByOriginal, m.Subject) {
			repeated = repeated || other.Created.After(m.Created)
		}
	}
	return attention.Move(m, repeated, s.Now)
}
