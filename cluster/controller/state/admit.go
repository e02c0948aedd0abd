package state

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Site holds the cluster's settings that admission depends on.
type Site struct {
	// SharedPorts says that published ports are ports of the machines, because CNCIs have no
	// addresses of their own.
	SharedPorts bool
	// Disks is where new disks of VMs are kept; empty is cluster.StorageLocal.
	Disks cluster.Storage
	// Filesystems is the same for the volumes of containers and processes.
	Filesystems cluster.Storage
	// Volatile says that the store is in memory, so that a restart deletes all volumes.
	Volatile bool
	// KeepDeleted is how long deleted data is kept; zero erases it at once.
	KeepDeleted time.Duration
}

// Template is a request for instances. Get one from [Site.Template] or [Site.Replacement].
type Template struct {
	// Instance is what the instances share. Its Name is the stem of their names; an empty one is
	// generated. Admit keeps every field but those of an instance's identity and status.
	Instance cluster.Instance
	Count    int
	// Subnet is the id of the subnet that the instances are put into if it has room. Those of a
	// service never go into another.
	Subnet string
	// BeyondQuota charges the instances even if that exceeds the tenant's quota.
	BeyondQuota bool

	share    cluster.Usage // that the tenant is charged already, and that the instances take over
	site     Site
	volumes  []cluster.Volume  // created with each instance
	attached []Attachment      // existing volumes; for a single instance, unless they are shared
	original *cluster.Instance // that the instance replaces
}

// Template describes one instance of a workload for a tenant. It resolves the workload's image and
// volumes. The instance gets more volumes after those of the workload.
func (s Site) Template(r store.Reader, tenant string, workload cluster.Workload, more ...Attachment) (Template, error) {
	image, err := resolveImage(r, workload)
	if err != nil {
		return Template{}, err
	}
	return s.template(r, tenant, workload, image, more)
}

func (s Site) template(r store.Reader, tenant string, workload cluster.Workload, image *cluster.ImageContent, more []Attachment) (Template, error) {
	volumes, err := s.volumesOf(r, workload, tenant)
	if err := cmp.Or(s.CheckRestart(workload.Spec), err); err != nil {
		return Template{}, fmt.Errorf("workload %q: %w", workload.Name, err)
	}
	return Template{
		Instance: cluster.Instance{
			Tenant:   tenant,
			Workload: workload.ID,
			Kind:     workload.Spec.Kind,
			Spec:     workload.Spec,
			Image:    image,
		},
		Count:    1,
		site:     s,
		volumes:  volumes,
		attached: namedVolumes(workload.Spec.Volumes, more),
	}, nil
}

// Replacement describes a copy of an instance that is to run beside it and take over. Nothing is
// resolved again, so the copy starts from the same image, whatever has that name by now.
// ErrConflict: the instance has a volume, or a grant that it cannot share.
func (s Site) Replacement(r store.Reader, original cluster.Instance, name string) (Template, error) {
	// a volume keeps the instance on its node, and a new volume would lack the data
	for v := range Volumes.By(r, ByInstance, original.ID) {
		return Template{}, fmt.Errorf("%w: its volume %s cannot be attached to two instances", cluster.ErrConflict, VolumeName(v))
	}
	if name := ExclusiveGrant(r, original.Tenant, original.Spec); name != "" {
		return Template{}, Conflictf("two instances would write to grant %s", name)
	}
	t := Template{Instance: original, Count: 1, site: s, original: &original}
	t.Instance.Name = name
	return t, nil
}

// Admit is the only way to create a tenant's instances. It stores them as one batch, with their
// quota, names, addresses, ports and volumes; [Unfold] turns the batch into rows.
//
// Errors: ErrOverQuota, ErrExists (a name), ErrConflict (a port or a volume), ErrNotFound,
// ErrInvalid, ErrPermission, ErrTooLarge, ErrNoCapacity. After an error the transaction must fail.
func Admit(tx store.Tx, t Template) (cluster.Batch, error) {
	tenant, err := t.permitted(tx)
	if err != nil {
		return cluster.Batch{}, err
	}
	workload := WorkloadName(tx, t.Instance.Workload)
	batch := t.batch(time.Now().UTC())
	if t.BeyondQuota {
		tenant.Quota = cluster.NoQuota()
	}
	if err := reserveQuota(tx, tenant, batch, t.share); err != nil {
		return cluster.Batch{}, err
	}
	if batch.Template.Name, err = chooseNames(tx, batch, workload); err != nil {
		return cluster.Batch{}, err
	}
	if batch.Segments, err = t.reserveNetwork(tx, tenant, batch.Template.Created); err != nil {
		return cluster.Batch{}, err
	}
	if err := errors.Join(t.createBatch(tx, batch), PutEvent(tx, t.event(batch, workload))); err != nil {
		return cluster.Batch{}, err
	}
	if err := PackEvents(tx, func(tx store.Tx) error { return t.attachVolumes(tx, batch) }); err != nil {
		return batch, err
	}
	return batch, cluster.Wrap(checkGrantsOfBatch(tx, batch), "workload %q", cmp.Or(workload, batch.Template.Name))
}

// permitted returns the tenant if it may run the instances and has their secrets, grants and
// security groups.
func (t Template) permitted(r store.Reader) (cluster.Tenant, error) {
	tenant, err := Tenants.Get(r, t.Instance.Tenant)
	if err != nil {
		return tenant, NoSuch("tenant", t.Instance.Tenant)
	}
	workload := WorkloadName(r, t.Instance.Workload)
	if t.Instance.Spec.Privileged && !tenant.Permissions.PrivilegedContainers {
		return tenant, fmt.Errorf("workload %q: %w: tenant %s may not run privileged instances; remove privileged, which granted devices do not need, "+
			"or an operator can allow it, which makes the tenant root on the nodes",
			workload, cluster.ErrPermission, tenant.Name)
	}
	if extra := t.Instance.Spec.Capabilities.Privileged(); len(extra) > 0 && !tenant.Permissions.PrivilegedContainers {
		return tenant, fmt.Errorf("workload %q: %w: adding the capability %s needs permission to run privileged instances, which tenant %s lacks; an operator can allow it",
			workload, cluster.ErrPermission, extra[0], tenant.Name)
	}
	if raised := t.Instance.Spec.PrivilegedUlimits(); len(raised) > 0 && !tenant.Permissions.PrivilegedContainers {
		return tenant, fmt.Errorf("workload %q: %w: raising the ulimit %s needs permission to run privileged instances, which tenant %s lacks; remove it, or ask an operator to allow it",
			workload, cluster.ErrPermission, raised[0], tenant.Name)
	}
	if err := t.checkArchitecture(r); err != nil {
		return tenant, fmt.Errorf("workload %q: %w", cmp.Or(workload, t.Instance.Name, t.Instance.Spec.Image), err)
	}
	_, err = SecretVersions(r, tenant.ID, t.Instance.Spec.Secrets)
	err = cmp.Or(err, CheckGrants(r, tenant.ID, t.Instance.Spec))
	return tenant, cluster.Wrap(cmp.Or(err, CheckSecurityGroups(r, tenant.ID, t.Instance.Spec.SecurityGroups)), "workload %q", workload)
}

// batch clears what identifies an instance and what records its life. Other fields are kept, so
// that a replacement inherits those that are added later.
func (t Template) batch(now time.Time) cluster.Batch {
	i := t.Instance
	i.ID, i.Subnet, i.MAC, i.Addresses, i.FirstPort = "", "", "", nil, 0
	i.Desired, i.State, i.Generation = cluster.WantActive, cluster.Pending, 1
	i.Node, i.Bound, i.Displaced, i.Underlay, i.Explanation = "", false, false, netip.Addr{}, ""
	i.ImageVolumes, i.Paths, i.Forgiven, i.Root, i.Resize, i.Purge = "", nil, 0, 0, nil, false
	ForgetCrashes(&i)
	i.Probe, i.Check, i.Answers, i.AgentLost = cluster.Verdict{}, cluster.Verdict{}, nil, time.Time{}
	i.Reason, i.Summary, i.Cause, i.Refusals, i.ExitCode, i.Restarts = "", "", "", nil, nil, 0
	i.Replaces, i.Replacement, i.Retired, i.Routed = "", "", false, false
	i.Departing, i.Drained, i.Resuming, i.Arriving = false, false, false, ""
	i.Created, i.Changed = now, now
	if t.original != nil {
		i.Replaces, i.Restoring = t.original.ID, ""
	}
	batch := cluster.Batch{ID: uuid.NewString(), Template: i, Count: t.Count}
	for _, v := range t.volumes {
		v.Created = now
		batch.Volumes = append(batch.Volumes, v)
	}
	return batch
}

// reserveQuota charges the instances of a batch and their new volumes to the tenant.
func reserveQuota(tx store.Tx, tenant cluster.Tenant, batch cluster.Batch, share cluster.Usage) error {
	row, err := Usages.Get(tx, tenant.ID)
	if err != nil {
		return err
	}
	if each := batch.Template.Spec.Requirements.Resources(); share == (cluster.Usage{}) {
		row.Usage, err = quota.Reserve(tenant.Quota, row.Usage, each, batch.Count)
	} else {
		row.Usage, err = quota.Add(tenant.Quota, row.Usage, quota.Sub(quota.Of(each, batch.Count), share))
	}
	if err == nil {
		row.Usage, err = quota.Add(tenant.Quota, row.Usage, VolumesUsage(batch.Volumes, batch.Count))
	}
	if err != nil {
		return fmt.Errorf("tenant %s: %w", tenant.Name, err)
	}
	return Usages.Put(tx, row)
}

// reserveNetwork reserves addresses and named ports. A replacement stays in the subnet of its
// original if that has room, because subnets do not reach each other. There it takes over the
// original's ports.
func (t Template) reserveNetwork(tx store.Tx, tenant cluster.Tenant, now time.Time) ([]cluster.BatchSegment, error) {
	preferred := t.Subnet
	if t.original != nil {
		preferred = t.original.Subnet
	}
	if t.Instance.Service != "" && t.original == nil {
		if err := checkAddresses(tx, t.Subnet, t.Count); err != nil {
			return nil, err
		}
	}
	segments, err := t.reserveAddresses(tx, tenant, preferred, now)
	if err != nil || t.original != nil && segments[0].Subnet == preferred {
		return segments, err
	}
	return segments, ClaimPorts(tx, t.Instance, segments, t.site.SharedPorts)
}

// createBatch stores a batch if its instances and volumes are within the tenant's bounds. A
// replacement is exempt: it adds one row for a short time, and must not depend on what else the
// tenant stores.
func (t Template) createBatch(tx store.Tx, batch cluster.Batch) error {
	if err := checkUnfolds(batch); err != nil {
		return err
	}
	tenant := batch.Template.Tenant
	instances, volumes := Instances.Any.Stored(tx, tenant), Volumes.Any.Stored(tx, tenant)
	if err := Batches.Create(tx, batch); err != nil || t.original != nil {
		return err
	}
	return cmp.Or(Instances.Any.checkGrowth(tx, tenant, instances), Volumes.Any.checkGrowth(tx, tenant, volumes))
}

func (t Template) event(batch cluster.Batch, workload string) cluster.Event {
	event := cluster.Event{Severity: cluster.Info, Tenant: batch.Template.Tenant, Service: batch.Template.Service, Reason: "Created"}
	first := batch.InstanceName(0)
	switch {
	case t.original != nil:
		event.Instance, event.Reason = batch.InstanceID(0), "Replacing"
		event.Message = fmt.Sprintf("Instance %s is to take over from %s, which leaves node %s.", first, t.original.Name, t.original.Node)
	case workload == "": // a temporary job runs an image
		event.Instance = batch.InstanceID(0)
		event.Message = fmt.Sprintf("Instance %s of image %s was created.", first, batch.Template.Spec.Image)
	case batch.Count == 1:
		event.Instance = batch.InstanceID(0)
		event.Message = fmt.Sprintf("Instance %s of workload %s was created.", first, workload)
	default:
		event.Message = fmt.Sprintf("%d instances of workload %s were created: %s to %s.",
			batch.Count, workload, first, batch.InstanceName(batch.Count-1))
	}
	return event
}

// chooseNames returns the batch's stem if all its names are free. Without a stem it generates one
// from the name of the workload.
func chooseNames(r store.Reader, batch cluster.Batch, workload string) (string, error) {
	taken := PendingNames(r, batch.Template.Tenant)
	if stem := batch.Template.Name; stem != "" {
		if name := TakenName(r, batch, taken); name != "" {
			return "", cluster.NameTaken("instance", name, remedy(r, batch.Template.Tenant, name))
		}
		return stem, checkNotReserved(r, batch)
	}
	const letters = "bcdfghjkmnpqrstvwxz23456789"
	base := workload[:min(len(workload), 50)]
	for size := 5; ; size++ {
		suffix := make([]byte, size)
		for i := range suffix {
			suffix[i] = letters[rand.IntN(len(letters))]
		}
		batch.Template.Name = base + "-" + string(suffix)
		if size > 8 || TakenName(r, batch, taken) == "" {
			return batch.Template.Name, nil
		}
	}
}

// checkNotReserved refuses the name of a service, and the names that its instances may get.
func checkNotReserved(r store.Reader, batch cluster.Batch) error {
	if batch.Template.Service != "" || Services.Len(r) == 0 {
		return nil
	}
	for i := range batch.Count {
		if s, found := ServiceOfName(r, batch.Template.Tenant, batch.InstanceName(i)); found {
			return cluster.NameTaken("instance", batch.InstanceName(i), "it belongs to service "+s.Name+"; choose another")
		}
	}
	return nil
}

// remedy says what to do about a name that is in use.
func remedy(r store.Reader, tenant, name string) string {
	for instance := range Instances.By(r, ByName, tenant+"/"+name) {
		if instance.State == cluster.Deleting {
			return fmt.Sprintf("that instance is still being deleted; run `ciao wait instance %s --for deleted` first", name)
		}
	}
	return "choose another"
}

// WorkloadName is the name of a workload, or its id when it is gone.
func WorkloadName(r store.Reader, id string) string {
	workload, _ := Workloads.Get(r, id)
	return cmp.Or(workload.Name, id)
}
