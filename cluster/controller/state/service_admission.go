package state

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/scheduler/placement"
)

// MemberName is the name of a service's instance.
func MemberName(s cluster.Service, number int) string { return s.Name + "-" + strconv.Itoa(number) }

// NameHolder says what has a name in the tenant's DNS, such as "instance web-2"; empty if nothing
// but an instance of the service does.
func NameHolder(r store.Reader, s cluster.Service, name string) string {
	for i := range Instances.By(r, ByName, s.Tenant+"/"+name) {
		if i.Service != s.ID {
			return "instance " + name
		}
	}
	for range Services.By(r, ByName, s.Tenant+"/"+name) {
		return "service " + name
	}
	return ""
}

// AddService stores a new service, and gives it its subnet and virtual address. projectSize is how
// many addresses all services of its project need, or 0. The errors are those of [Owned.Add], and
// ErrNoCapacity.
func AddService(tx store.Tx, s *cluster.Service, projectSize int) error {
	tenant, err := Tenants.Get(tx, s.Tenant)
	if err != nil {
		return NoSuch("tenant", s.Tenant)
	}
	if other, found := ServiceOfName(tx, s.Tenant, s.Name); found {
		return cluster.NameTaken("service", s.Name, "it belongs to the instances of service "+other.Name+"; choose another")
	}
	pending := PendingNames(tx, s.Tenant)
	for number := range s.Spec.Count + 1 {
		name := s.Name
		if number > 0 {
			name = MemberName(*s, number)
		}
		if holder := NameHolder(tx, *s, name); holder != "" || pending[name] {
			remedy := "delete it, or choose another name"
			if i, err := Instances.Find(tx, s.Tenant, name); err == nil && number > 0 && DataAtStake(i) != "" {
				remedy = "choose another name, or give its data to the service: delete it, create the service, and run `ciao undelete instance " + i.ID + " --replace`"
			}
			return fmt.Errorf("%w: %s has a name that the service needs, and services adopt no instances; %s", cluster.ErrExists, cmp.Or(holder, "instance "+name), remedy)
		}
	}
	if err := reserveVirtualAddress(tx, tenant, s, projectSize); err != nil {
		return err
	}
	return Services.Add(tx, *s)
}

// RemoveService removes a service that has no instances left, and releases its address.
func RemoveService(tx store.Tx, s cluster.Service) error {
	return errors.Join(DetachServiceIPs(tx, s.ID), releaseAddresses(tx, s.Subnet, s.Address), Services.Remove(tx, s))
}

// CheckServiceFits refuses a service whose tenant or subnet cannot hold an instance of its current
// revision for each of the numbers, or whose volumes or grants cannot be used. It reserves nothing.
func (s Site) CheckServiceFits(r store.Reader, service cluster.Service, numbers []int) error {
	tenant, usage, err := QuotaOf(r, service.Tenant)
	if err != nil {
		return err
	}
	if err := checkServiceGrants(r, service); err != nil {
		return err
	}
	each := service.Current.Spec.Requirements.Resources()
	if _, err := quota.Reserve(tenant.Quota, cluster.Usage{}, each, 0); err != nil { // the limits of one instance
		return err
	}
	asked, err := s.demandOf(r, service, numbers)
	if err != nil {
		return err
	}
	if _, err := quota.Add(tenant.Quota, usage, asked); err != nil {
		return fmt.Errorf("tenant %s: %w", tenant.Name, err)
	}
	return checkSpareAddresses(r, service, int(asked.Instances))
}

// CheckVolumesFit returns an error if restarting the given replicas would create volumes that
// exceed the tenant's quota. It reserves nothing. It ignores other volume errors, because they may
// be temporary: a volume that is in use now can be free when the replica starts.
func (s Site) CheckVolumesFit(r store.Reader, service cluster.Service, numbers []int) error {
	tenant, usage, err := QuotaOf(r, service.Tenant)
	if err != nil {
		return err
	}
	asked, _ := s.missingVolumes(r, service, numbers)
	if _, err := quota.Add(tenant.Quota, usage, asked); err != nil {
		return fmt.Errorf("tenant %s: %w", tenant.Name, err)
	}
	return nil
}

// demandOf is what the instances of the numbers need beyond what the service holds. Its amounts may
// be negative.
func (s Site) demandOf(r store.Reader, service cluster.Service, numbers []int) (cluster.Usage, error) {
	volumes, err := s.missingVolumes(r, service, numbers)
	if err != nil {
		return cluster.Usage{}, err
	}
	asked := quota.Of(service.Current.Spec.Requirements.Resources(), len(numbers))
	asked.Volumes, asked.DiskMiB = volumes.Volumes, asked.DiskMiB+volumes.DiskMiB
	asked = quota.Sub(asked, service.Reserved())
	for i := range Instances.By(r, ByService, service.ID) {
		if !i.Member.Kept {
			asked = quota.Sub(asked, Instances.Any.usageOf(&i))
		}
	}
	return asked, nil
}

// QuotaOf returns a tenant and its usage.
func QuotaOf(r store.Reader, id string) (cluster.Tenant, cluster.Usage, error) {
	tenant, missing := Tenants.Get(r, id)
	row, err := Usages.Get(r, id)
	if missing != nil || err != nil {
		return tenant, row.Usage, NoSuch("tenant", id)
	}
	return tenant, row.Usage, nil
}

// AdmitMember creates an instance of a service's current revision, with the volumes of its number.
// The member has what its service decides: Number, Revision, Member, Labels, Spec and Pin.
func (s Site) AdmitMember(tx store.Tx, service cluster.Service, member cluster.Instance, beyondQuota bool) error {
	t, err := s.memberTemplate(tx, service, member.Number)
	if err != nil {
		return err
	}
	t.Subnet, t.BeyondQuota = service.Subnet, beyondQuota
	if share, has := service.Shares[member.Number]; has {
		t.share = quota.Of(share, 1)
	}
	i := &t.Instance
	i.Name, i.Service, i.Number = MemberName(service, member.Number), service.ID, member.Number
	i.Revision, i.Member, i.Labels, i.Spec = member.Revision, member.Member, member.Labels, member.Spec
	i.Pin = member.Pin
	batch, err := Admit(tx, t)
	if err != nil {
		return err
	}
	_, err = Unfold(tx, batch.ID, s.SharedPorts)
	return err
}

// CheckSuccessor says why an instance of a service's current revision could not take the place of
// another once that is gone. It leaves out the quota of the instance itself, and what is free on
// the nodes now.
func (s Site) CheckSuccessor(r store.Reader, overcommit cluster.Overcommit, service cluster.Service, old cluster.Instance) error {
	t, err := s.memberTemplate(r, service, old.Number)
	if err != nil {
		return err
	}
	tenant, err := t.permitted(r)
	if err != nil {
		return err
	}
	row, _ := Usages.Get(r, tenant.ID)
	for v := range Volumes.By(r, ByInstance, old.ID) {
		if v.Ephemeral {
			row.Usage = quota.Sub(row.Usage, Volumes.Any.usageOf(&v))
		}
	}
	next := t.Instance
	next.ID, next.Subnet = old.ID, old.Subnet
	_, oversized := quota.Reserve(tenant.Quota, cluster.Usage{}, next.Resources(), 0)
	if _, err := quota.Add(tenant.Quota, row.Usage, VolumesUsage(t.volumes, 1)); err != nil || oversized != nil {
		return fmt.Errorf("tenant %s: %w", tenant.Name, cmp.Or(err, oversized))
	}
	request := PlacementRequest(r, next, Company{})
	request.Node, request.Architecture = next.Spec.Requirements.Node, t.architecture(r)
	for _, one := range t.attached {
		if v, _ := PeekVolume(r, service.Tenant, one.Volume); v.Stays() {
			request.Node = v.Node
		}
	}
	move := placement.Move{
		Requests:   []payload.PlacementRequest{request},
		Overcommit: overcommit,
		Nodes:      Nodes.All(r),
		Crowded:    func(_ int, node string) bool { return Crowded(r, next, node) },
	}
	if why, none := unsuitable(r, "", move.Obstacle); none {
		return fmt.Errorf("%w: no node suits its successor: %s", cluster.ErrNoCapacity, why)
	}
	return nil
}

// ReviseMember stores an instance whose recipe its service has changed. The tenant's usage follows
// its requirements, and it gets published ports if it needs them now.
func (s Site) ReviseMember(tx store.Tx, i cluster.Instance) error {
	if err := DrawPorts(tx, &i, s.SharedPorts); err != nil {
		return err
	}
	return Instances.Update(tx, i)
}

// RoomBeside returns the capacity that a node's other instances leave for the given one.
func RoomBeside(r store.Reader, overcommit cluster.Overcommit, node cluster.Node, instance string) cluster.Resources {
	free := overcommit.Of(node.Capacity)
	for other := range Instances.By(r, ByNode, node.ID) {
		if other.ID != instance && other.State != cluster.Failed {
			free = free.Sub(other.Resources())
		}
	}
	return free
}
