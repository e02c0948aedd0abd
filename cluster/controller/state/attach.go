package state

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Attachment is an existing volume that a new instance has.
type Attachment struct {
	Volume string // name or id
	Place  cluster.VolumePlace
}

// AttachVolume attaches a volume to an instance. The transaction has read both rows by key, which
// protects them.
func (s Site) AttachVolume(tx store.Tx, v *cluster.Volume, i cluster.Instance, place cluster.VolumePlace) error {
	var problems cluster.Problems
	place.Check("", i.Kind, &problems)
	problem := i.Spec.MountProblem(place.Target, place.ReadOnly)
	problems.AddIf(problem != "", "target", "%s", problem)
	own := MountsOf(tx, i.ID)
	for _, other := range own {
		problems.AddIf(other.Place.Target != "" && other.Place.Target == place.Target, "target", "%q is where instance %s mounts volume %s", place.Target, i.Name, VolumeName(other.Volume))
		place.Number = max(place.Number, other.Place.Number+1)
	}
	if err := problems.Err(); err != nil {
		return err
	}
	op := OpAttach
	if i.Kind == cluster.KindVM && Runs(i) {
		op = OpPlug
	}
	if err := cmp.Or(VolumeActivities(tx, *v).Refuse(op), InstanceActivities(tx, i).Refuse(OpRemount)); err != nil {
		return err
	}
	unsuited, taken := checkContent(*v, i.Kind), checkJoin(tx, *v, i, place.Shared)
	beside := UsersNode(tx, *v, i.ID)
	switch {
	case i.Retired:
		return fmt.Errorf("%w: instance %s is about to be deleted; attach it to %s, which has taken over", cluster.ErrConflict, i.Name, InstanceName(tx, i.Replacement))
	case taken != nil && (v.State == cluster.VolumeAttached || v.State == cluster.VolumeAttaching):
		return taken
	case v.State != cluster.VolumeAvailable && v.State != cluster.VolumeAttached:
		return fmt.Errorf("%w: it is %s", cluster.ErrConflict, v.State)
	case unsuited != nil:
		return unsuited
	case s.pins(*v, i.Spec):
		return fmt.Errorf("%w: it is not in Ceph, and instance %s has restart: any-node; use a volume that was created with `--storage ceph`",
			cluster.ErrInvalid, i.Name)
	case v.Node != "" && i.Node != "" && v.Node != i.Node:
		return fmt.Errorf("%w: it is on node %s, and instance %s belongs to node %s; attach it when you create an instance (`ciao create instance … --volume`), "+
			"or ask an operator to run `ciao move --volume`",
			cluster.ErrConflict, v.Node, i.Name, i.Node)
	case beside != "" && i.Node != "" && beside != i.Node:
		return fmt.Errorf("%w: the instances that share it are on node %s, and instance %s belongs to node %s; "+
			"attach it when you create an instance (`ciao create instance … --volume`), or ask an operator to run `ciao move %[3]s`",
			cluster.ErrConflict, beside, i.Name, i.Node)
	case len(own) >= cluster.MaxVolumes(i.Kind):
		return fmt.Errorf("%w: instance %s has %d volumes, which is the limit", cluster.ErrConflict, i.Name, len(own))
	}
	if err := CheckGrantsOn(tx, i.Tenant, i.Spec.Grants(), "it is on", cmp.Or(v.Node, beside)); err != nil {
		return err
	}
	if err := cmp.Or(checkStaysEmpty(tx, *v, i), addMounts(v, cluster.VolumeMount{Instance: i.ID, Place: place})); err != nil {
		return err
	}
	v.State, v.Content, v.Reason = cluster.VolumeAttached, cluster.ContentFor(i.Kind), ""
	s.forWorkload(i.Spec).DecideStorage(v)
	switch {
	case beside != "": // its other users may start with the present token at any time
	case v.Shared():
		v.Token = NextToken(*v)
	case i.Node != "":
		v.Node = i.Node
	}
	if i.Replacement != "" {
		return SerializeTenant(tx, i.Tenant) // so that the replacement cannot take over without seeing it
	}
	return nil
}

// checkContent returns ErrInvalid if instances of a kind cannot use a volume.
func checkContent(v cluster.Volume, kind cluster.Kind) error {
	if needed := cluster.ContentFor(kind); v.Content != "" && v.Content != needed {
		return fmt.Errorf("%w: it is a %s, and a %s needs a %s; create another volume for it", cluster.ErrInvalid, v.Content, kind, needed)
	}
	return nil
}

func onOtherNode(volume, its, needed string) error {
	return fmt.Errorf("volume %q: %w: it is on node %s, and the instance's other requirements are on %s", volume, cluster.ErrConflict, its, needed)
}

// namedVolumes are the existing volumes of a new instance, in order: those of the workload, then
// those of the request.
func namedVolumes(own []cluster.VolumeSpec, requested []Attachment) (named []Attachment) {
	for k, spec := range own {
		if spec.Volume != "" {
			named = append(named, Attachment{spec.Volume, spec.Place(k)})
		}
	}
	for k, one := range requested {
		one.Place.Number = len(own) + k
		named = append(named, one)
	}
	return named
}

// attachVolumes attaches existing volumes to the instances of a batch, and checks that all their
// volumes are on one node. Only the first instance gets events.
func (t Template) attachVolumes(tx store.Tx, batch cluster.Batch) error {
	for _, one := range t.attached {
		if !one.Place.Shared && batch.Count > 1 {
			return fmt.Errorf("%w: a volume can be attached to one instance only, unless it is shared; create one instance, share it, or let the workload create a volume for each", cluster.ErrInvalid)
		}
	}
	instance, _ := batch.Instance(0)
	node, err := nodeOfCopies(tx, batch)
	if err != nil {
		return err
	}
	for _, one := range t.attached {
		v, err := Volumes.Find(tx, instance.Tenant, one.Volume)
		if err != nil {
			return err
		}
		if err := t.attachToBatch(tx, &v, batch, one.Place); err != nil {
			return fmt.Errorf("volume %q: %w", one.Volume, err)
		}
		if node != "" && v.Node != "" && v.Node != node {
			return onOtherNode(one.Volume, v.Node, node)
		}
		if v.Node != "" {
			node = v.Node
		}
		if err := errors.Join(PutEvent(tx, HandoverEvent(v, instance, true)), Volumes.Put(tx, v)); err != nil {
			return err
		}
	}
	if len(t.attached) == 0 {
		return nil
	}
	return CheckSharing(tx, instance)
}

func (t Template) attachToBatch(tx store.Tx, v *cluster.Volume, batch cluster.Batch, place cluster.VolumePlace) error {
	first, _ := batch.Instance(0)
	if err := t.site.AttachVolume(tx, v, first, place); err != nil {
		return err
	}
	mounts := v.Mounts()
	place = mounts[len(mounts)-1].Place // with its number
	var rest []cluster.VolumeMount
	for k := 1; k < batch.Count; k++ {
		rest = append(rest, cluster.VolumeMount{Instance: batch.InstanceID(k), Place: place})
	}
	return addMounts(v, rest...)
}

// volumesOf are the volumes that are created with each instance of a workload: what is the same for
// all instances.
func (s Site) volumesOf(r store.Reader, workload cluster.Workload, tenant string) (made []cluster.Volume, err error) {
	kind := workload.Spec.Kind
	for k, spec := range workload.Spec.Volumes {
		if spec.Volume != "" {
			continue
		}
		v := cluster.Volume{
			Tenant:    tenant,
			State:     cluster.VolumeAttached,
			Content:   cluster.ContentFor(kind),
			SizeMiB:   spec.SizeMiB,
			Storage:   spec.Storage,
			Ephemeral: spec.Ephemeral,
			Place:     spec.Place(k),
		}
		if spec.Image != "" {
			if err := BeginAsImage(r, &v, workload.Tenant, spec.Image); err != nil {
				return nil, err
			}
			if needed := cluster.ContentFor(kind); v.Content != needed {
				return nil, fmt.Errorf("image %q: %w: as a volume it is a %s, and a %s needs a %s", spec.Image, cluster.ErrInvalid, v.Content, kind, needed)
			}
		}
		if spec.CopyOf != "" {
			if err := beginAsInstanceCopy(r, &v, kind, spec.CopyOf); err != nil {
				return nil, err
			}
		}
		if err := s.CheckVolume(v); err != nil {
			return nil, err
		}
		if s.pins(v, workload.Spec) {
			return nil, fmt.Errorf("%w: restart: any-node needs all volumes in Ceph, but volumes[%d] would be on a node; "+
				"copy only volumes that are in Ceph, or remove `restart`", cluster.ErrInvalid, k)
		}
		s.forWorkload(workload.Spec).DecideStorage(&v)
		if err := FitImage(r, &v, spec.SizeMiB); err != nil {
			return nil, err
		}
		made = append(made, v)
	}
	return made, nil
}

// DecideStorage chooses where a new volume is kept, unless it has asked for a storage. An ephemeral
// file system stays on its node, because a failover creates it anew.
func (s Site) DecideStorage(v *cluster.Volume) {
	inCeph := v.Content == cluster.ContentDisk && s.Disks == cluster.StorageCeph ||
		v.Content == cluster.ContentFiles && s.Filesystems == cluster.StorageCeph && !v.Ephemeral
	if inCeph && v.Storage == "" && v.Node == "" && !v.Made {
		v.Storage = cluster.StorageCeph
	}
}
