package service

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sort"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// stepsPerTransaction fits the store's limits unless instances have volumes or large recipes.
const stepsPerTransaction = 32

// refusal is a step that the store's rules do not allow now.
type refusal struct {
	number int
	error
}

// advance plans a service and commits the plan, inside one transaction. It plans again with fewer
// steps if they are too many, and without a step that is refused. base has what all services share.
func advance(ctx context.Context, env loop.Env, id string, base situation) (d decision, err error) {
	base.limit, base.refused = stepsPerTransaction, map[int]bool{}
	for {
		_, err = env.Store.Update(ctx, func(tx store.Tx) error {
			s, found := observe(tx, env, id, base)
			if d = (decision{}); !found {
				return nil
			}
			d = plan(s)
			return commit(tx, env, s.service, d)
		})
		var refused refusal
		switch {
		case errors.As(err, &refused) && !base.refused[refused.number]:
			if base.refused[refused.number] = true; base.refusal == "" {
				base.refusal = state.Clip(refused.Error())
			}
		case errors.Is(err, store.ErrTooLarge) && base.limit > 1:
			base.limit /= 2
		default:
			return d, err
		}
	}
}

// observe reads the situation of a service; false if it is gone. Only the service and its instances
// come from the transaction, so that changes of other rows neither conflict with it nor count
// against its size.
func observe(tx store.Tx, env loop.Env, id string, s situation) (situation, bool) {
	service, err := state.Services.Get(tx, id)
	if err != nil {
		return s, false
	}
	r := env.Store.Latest()
	s.service, s.members, s.now = service, membersOf(tx, service), time.Now().UTC()
	s.secrets, s.room, s.taken = newestSecrets(r, service), roomFor(r, service), takenNumbers(r, service)
	s.dropped, s.logs = func(to cluster.Revision) string { return droppedMounts(r, service, to.Spec) }, env.Nodes != nil
	s.waiting, s.needed = waitingOf(r, service), service.Deleting && hasLeavingDependents(r, service)
	s.busy = func() time.Time { return lastBusy(r, service, s.now) }
	subnet, _ := state.Subnets.Get(r, service.Subnet)
	cnci, _ := state.ServingCNCI(r, subnet)
	cnciAway := cnci.State != cluster.Active || !cnci.AgentLost.IsZero()
	restoration, restored := state.LastRestoration(r)
	for k := range s.members {
		m := &s.members[k]
		m.restored = restored && m.Created.Before(restoration.Time)
		node := locate(r, m)
		m.unjudged = m.unjudged || m.away || node.Impaired || cnciAway
		_, m.moving = state.MoveOf(tx, m.ID)
		m.movable = node.WithData
		_, m.restoring = state.RestoreOf(r, m.Instance)
		m.canPull = env.Nodes != nil && slices.Contains(node.Features, cluster.FeatureEarlyPull)
		m.evacuating = state.Leaving(node) && m.MovedByService() && !m.Retired && m.State == cluster.Active &&
			state.NoOtherNode(r, env.Overcommit, m.Instance) == ""
	}
	return s, true
}

// lastBusy returns when another service of the project was last starting, other than by crashing.
func lastBusy(r store.Reader, s cluster.Service, now time.Time) (last time.Time) {
	for other := range state.ServicesUsing(r, s.Subnet) {
		if other.ID == s.ID || s.Spec.Project == "" || other.Spec.Project != s.Spec.Project || other.Waits() {
			continue
		}
		for _, m := range locatedRoster(r, other).staying() {
			switch {
			case m.Ready():
				last = latest(last, m.ReadySince())
			case m.Desired == cluster.WantActive && m.Restarts == 0 && !m.good() && m.cause() == "":
				return now
			}
		}
	}
	return last
}

func membersOf(r store.Reader, service cluster.Service) (members []member) {
	home := state.HomeOf(r, service)
	for i := range state.Instances.By(r, state.ByService, service.ID) {
		m := member{Instance: i, carries: canTakeNewRoot(r, i), nodeArchitecture: state.NodeArchitecture(r, i.Node)}
		if i.Node != "" && i.Revision != service.Current.Number {
			m.lackingGrant = state.LackingGrant(r, i.Tenant, service.Current.Spec.Grants(), i.Node)
		}
		m.misplaced = m.lackingGrant != "" || misplaced(r, i, home)
		members = append(members, m)
	}
	return members
}

// misplaced reports whether an instance must be replaced because its volumes are on another node.
// The exception is an instance that left data on a previous node and already mounts one of those
// volumes. Its lost node has returned, and the user must choose between the returned and the
// restored data.
func misplaced(r store.Reader, i cluster.Instance, home string) bool {
	if home == "" || i.Node == "" || i.Node == home {
		return false
	}
	if state.Restored(r) && state.HasCephFiles(r, i.ID) {
		return false // the store follows the sharers of a missed failover one by one
	}
	return i.LeftData == nil ||
		!slices.ContainsFunc(state.MountsOf(r, i.ID), func(m state.Mount) bool { return m.Volume.Stays() && m.Volume.Node == home })
}

// locatedRoster reads a service's instances, and notes whose nodes are away.
func locatedRoster(r store.Reader, s cluster.Service) *roster {
	members := membersOf(r, s)
	for k := range members {
		locate(r, &members[k])
	}
	return newRoster(s, members)
}

// locate returns a member's node, which is zero if it has none, and notes how that affects the
// member.
func locate(r store.Reader, m *member) (node cluster.Node) {
	if m.Node != "" {
		node, _ = state.Nodes.Get(r, m.Node)
	}
	m.away = node.State == cluster.NodeMissing
	m.failsOver = m.away && state.FailoverOf(r, m.Instance).Possible()
	fault, _ := state.FaultOf(r, node, m.Instance)
	m.unjudged = m.unjudged || fault.Cause == cluster.CauseStorage
	if fault.FailsOver() {
		// One that was placed there afterwards had no choice, and neither would its successor.
		m.unjudged = true
		m.stranded = m.Created.Before(fault.Failover) && (m.leaving() || !m.exitedForGood() && !state.IsPinned(r, m.Instance) && !state.HasCephFiles(r, m.ID))
	}
	return node
}

// newestSecrets returns the versions of the secrets that a service's revisions name.
func newestSecrets(r store.Reader, s cluster.Service) map[string]uint64 {
	names := s.Current.Spec.Secrets
	if s.Previous != nil {
		names = slices.Concat(names, s.Previous.Spec.Secrets)
	}
	versions := map[string]uint64{}
	for _, name := range names {
		for secret := range state.Secrets.By(r, state.ByName, s.Tenant+"/"+name) {
			versions[name] = secret.Version
		}
	}
	return versions
}

func takenNumbers(r store.Reader, s cluster.Service) func(int) bool {
	return func(number int) bool { return state.NameHolder(r, s, state.MemberName(s, number)) != "" }
}

// commit writes a decision.
func commit(tx store.Tx, env loop.Env, before cluster.Service, d decision) error {
	if d.gone {
		return errors.Join(state.RemoveService(tx, before), state.PutEvent(tx, eventOf(before, cluster.Info, "ServiceDeleted", "was deleted.")))
	}
	for _, event := range d.events {
		if err := state.PutEvent(tx, event); err != nil {
			return err
		}
	}
	if err := giveBackShares(tx, before, d); err != nil {
		return err
	}
	for _, step := range d.steps {
		service := d.row
		if last := service.Previous; last != nil && last.Number == step.after.Revision && (step.after.ID == "" || service.Waits()) {
			service.Current = *last
		}
		if step.after.ID == "" {
			service.Shares = before.Shares
		}
		if err := step.take(tx, env, service); err != nil {
			return err
		}
	}
	if reflect.DeepEqual(before, d.row) && !d.racesMove {
		return nil
	}
	if err := keepPortsIfTaken(tx, env.Site, before, &d.row); err != nil {
		return err
	}
	return state.Services.Put(tx, d.row)
}

// keepPortsIfTaken claims the ports of the revision that a service has returned to. If another has
// taken one since, the service keeps its present ports, because that must not stop a rollback.
func keepPortsIfTaken(tx store.Tx, site state.Site, before cluster.Service, s *cluster.Service) error {
	if slices.Equal(before.Current.Spec.Ports, s.Current.Spec.Ports) {
		return nil
	}
	err := state.ClaimServicePorts(tx, *s, site.SharedPorts)
	if errors.Is(err, cluster.ErrConflict) {
		s.Current.Spec.Ports = before.Current.Spec.Ports
		return state.PutEvent(tx, eventOf(*s, cluster.Warning, "PortsKept", "keeps the ports of revision %d: %v", before.Current.Number, err))
	}
	return errors.Join(err, state.SerializeTenant(tx, s.Tenant))
}

// take writes a step, and claims the quota, volumes and ports that it needs. The instance gets the
// current revision of service.
func (s step) take(tx store.Tx, env loop.Env, service cluster.Service) error {
	i := s.after
	refuse := func(verb string, err error) error {
		if err == nil {
			return nil
		}
		return refusal{i.Number, fmt.Errorf("cannot %s %s: %w", verb, i.Name, err)}
	}
	if i.Revision != s.before.Revision && i.Revision == service.Current.Number {
		if err := growVolumes(tx, service, i.Number); err != nil {
			return refuse("grow the volumes of", err)
		}
	}
	if i.ID == "" {
		if err := env.Site.AdmitMember(tx, service, i, s.beyondQuota); err != nil {
			return refuse("create", err)
		}
		return refuse("create", subject.GiveAwaited(tx, service.Tenant, state.MemberName(service, i.Number)))
	}
	if i.Member.HandedOver && !s.before.Member.HandedOver {
		return refuse("replace", errors.Join(chargeShare(tx, env, service, s.before), state.Instances.Put(tx, i)))
	}
	if i.Generation > s.before.Generation {
		if err := prepareStart(tx, env, service, s.before, &i); err != nil {
			return refuse("start", err)
		}
	}
	if err := markVolumes(tx, service, i.ID); err != nil {
		return err
	}
	if i.Revision == s.before.Revision {
		return state.Instances.Put(tx, i)
	}
	if err := checkRoom(env, s.before, i); err != nil {
		return refuse("update", err)
	}
	if s.before.Ready() && i.Member.Restarting {
		if err := env.Site.CheckVolumesFit(env.Store.Latest(), service, append(restarting(tx, service), i.Number)); err != nil {
			return refuse("update", err)
		}
	}
	i.Root = rootAfter(s.before, i)
	return refuse("update", env.Site.ReviseMember(tx, i))
}

// restarting returns the numbers of the replicas that are being restarted for the current revision.
func restarting(r store.Reader, service cluster.Service) (numbers []int) {
	for i := range state.Instances.By(r, state.ByService, service.ID) {
		if i.Member.Restarting && i.Revision == service.Current.Number {
			numbers = append(numbers, i.Number)
		}
	}
	return numbers
}

// checkRoom refuses to restart an instance with more than its node has left, because it would
// lose its files by moving. One with data starts in place in any case.
func checkRoom(env loop.Env, before, i cluster.Instance) error {
	r := env.Store.Latest()
	if err := checkDiskGrows(r, before, i); err != nil {
		return err
	}
	grows := !i.Spec.Requirements.Resources().Fits(before.Spec.Requirements.Resources())
	if !grows || !state.HasLocalFiles(before) || before.State == cluster.Failed || hasDataOnNode(r, before) || fitsOnNode(r, env.Overcommit, i) {
		return nil
	}
	return fmt.Errorf("%w: its node has no room for the new requirements; `ciao delete instance %s` discards its files, and starts it on another", cluster.ErrNoCapacity, i.Name)
}

// hasDataOnNode reports whether an instance would lose more than scratch files by moving.
func hasDataOnNode(r store.Reader, i cluster.Instance) bool {
	for v := range state.Volumes.By(r, state.ByInstance, i.ID) {
		if v.Stays() || state.AwaitsCopy(v, i) {
			return true
		}
	}
	return state.DataOutsideVolumes(i) != ""
}

// prepareStart gives an instance the volumes of its recipe. It sends the instance to another node
// if it has failed and has no data on its own, or if it does not fit and has no files there.
func prepareStart(tx store.Tx, env loop.Env, service cluster.Service, before cluster.Instance, i *cluster.Instance) error {
	if err := env.Site.ArrangeVolumes(tx, service, i); err != nil {
		return err
	}
	r := env.Store.Latest()
	failed, crowded := before.State == cluster.Failed, state.Crowded(r, *i, i.Node)
	switch {
	case i.Node == "":
	case hasDataOnNode(tx, before) || state.Restored(r): // a backup does not know of newer data
		if failed && crowded {
			return fmt.Errorf("%w: its data is on a node that has another instance of group %q; delete one of the two", cluster.ErrConflict, i.Spec.Requirements.Spread)
		}
	case failed, !state.HasLocalFiles(before) && !fitsOnNode(r, env.Overcommit, *i):
		state.Enter(i, cluster.Pending, before.Reason, i.Changed) // its node deletes it first
	}
	return state.SerializeGroup(tx, *i)
}

// roomFor is how many more instances of a service the tenant's quota and the subnet hold.
func roomFor(r store.Reader, s cluster.Service) int {
	tenant, usage, err := state.QuotaOf(r, s.Tenant)
	subnet, missing := state.Subnets.Get(r, s.Subnet)
	if err != nil || missing != nil {
		return 0
	}
	each := s.Current.Spec.Requirements.Resources()
	return sort.Search(state.FreeAddresses(subnet), func(n int) bool {
		_, err := quota.Reserve(tenant.Quota, usage, each, n+1)
		return err != nil
	})
}

// fitsOnNode reports whether an instance's node has room for its requirements beside the others
// there.
func fitsOnNode(r store.Reader, overcommit cluster.Overcommit, i cluster.Instance) bool {
	node, err := state.Nodes.Get(r, i.Node)
	return err != nil || i.Spec.Requirements.Resources().Fits(state.RoomBeside(r, overcommit, node, i.ID))
}
