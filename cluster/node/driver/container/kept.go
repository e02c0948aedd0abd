package container

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/data/precopy"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// The engine cannot change the mounts of a container, so the driver replaces the container
// (docs/adr/0022). One call saves the old one as the instance's kept image: its root file system,
// and a label that names its anonymous volumes. Only when that image has been read back is the
// container removed, without those volumes. At every moment either the container or the kept image
// has the newest data.

// labelKept holds a kept image's keptRecord, as JSON. A container's has the record's volumes.
const labelKept = "ciao.kept"

// maxLayers is the depth at which a kept image is flattened. The engine allows 125 layers, and each
// layer retains the files that later ones replaced.
const maxLayers = 32

// keptRecord lists what an instance owns in the engine beside its container and its kept image.
type keptRecord struct {
	Image   string      `json:"image,omitempty"` // the engine's name of the workload's image
	Volumes []ownVolume `json:"volumes,omitempty"`
	// fingerprints of the saved container's writable volumes, which are not filled again
	Filled []string `json:"filled,omitempty"`
	Nonce  string   `json:"nonce,omitempty"` // tells this kept image from an earlier one
}

func (r keptRecord) label() string {
	label, _ := json.Marshal(r) // it holds only strings
	return string(label)
}

func (d *Driver) keptRepository() string { return "ciao-kept/" + d.config.Cluster }

func (d *Driver) keptImage(id string) string { return d.keptRepository() + ":" + id }

// keptSource reads the instance's kept image. The result is zero only if the engine has no such
// image, or if its label names another node that shares the engine.
func (d *Driver) keptSource(ctx context.Context, id string) (source, error) {
	found, err := d.images.describeImage(ctx, d.keptImage(id))
	if cerrdefs.IsNotFound(err) {
		return source{}, nil
	}
	if err == nil && found.Config.Labels[LabelNode] == "" {
		err = errUnreadable
	}
	if err != nil {
		return source{}, classify("look up the saved files of instance "+id+" in image "+d.keptImage(id), err)
	}
	if found.Config.Labels[LabelNode] != d.config.Node {
		return source{}, nil
	}
	return source{
		reference: d.keptImage(id),
		declared:  declaredBy(found),
		kept:      parseRecord(found.Config.Labels[labelKept]),
		isKept:    true,
		pin:       d.images.pinOfKept(ctx, found),
		root:      found.Config.Labels[labelRoot],
	}, nil
}

// parseRecord distrusts its input. Earlier releases did not set the label, so their kept images
// inherit whatever the tenant's image has there.
func parseRecord(label string) (record keptRecord) {
	if json.Unmarshal([]byte(label), &record) != nil {
		return keptRecord{}
	}
	record.Volumes = slices.DeleteFunc(record.Volumes, func(v ownVolume) bool { return !anonymousName.MatchString(v.Name) })
	return record
}

// keptConfig is a container's configuration with a record, for its kept image.
func keptConfig(found container.InspectResponse, record keptRecord) *container.Config {
	config := *found.Config
	config.Labels = maps.Clone(config.Labels)
	config.Labels[labelKept] = record.label()
	return &config
}

// retire saves an ended container as the kept image, and then removes it.
func (d *Driver) retire(ctx context.Context, instance driver.Instance, found container.InspectResponse) error {
	doing := "change the volumes of instance " + instance.Name
	// An engine that was killed during a start does not know that the container runs.
	if _, err := d.endOrphan(ctx, found.ID); err != nil {
		return classify(doing, err)
	}
	if err := d.keep(ctx, instance, found); err != nil {
		return classify(doing, err)
	}
	if err := d.syncEngine(ctx); err != nil {
		return classify(doing, err)
	}
	if instance.KeepLog != nil {
		instance.KeepLog(ctx)
	}
	d.images.leaveReceipt(ctx, found.Config.Labels)
	return classify(doing, d.remove(ctx, instance.ID, found.ID, false, keepVolumes))
}

func (d *Driver) keep(ctx context.Context, instance driver.Instance, found container.InspectResponse) error {
	earlier, err := d.keptSource(ctx, instance.ID)
	if err != nil {
		return err
	}
	base := d.images.reference(instance)
	if isOldRoot(found.Config.Labels[labelRoot], instance) { // the instance may have another image now
		if base = found.Config.Image; base == d.keptImage(instance.ID) {
			base = earlier.kept.Image
		}
	}
	return d.save(ctx, instance, found, keptRecord{
		Image:   base,
		Volumes: ownVolumes(found, earlier.kept.Volumes),
		Filled:  filledIn(found),
	}, nil)
}

// save makes a container the instance's kept image, without the unwanted VOLUME paths. It succeeds
// only if it can read the image back the way the next Create will.
func (d *Driver) save(ctx context.Context, instance driver.Instance, found container.InspectResponse, record keptRecord, unwanted []string) error {
	parent, err := d.images.describeImage(ctx, found.Image)
	if err != nil && !cerrdefs.IsNotFound(err) && !errors.Is(err, errUnreadable) {
		return err
	}
	record.Nonce = rand.Text()
	config := keptConfig(found, record)
	if parent.Config != nil { // for ImageCheck; the container has neither
		config.Healthcheck, config.Shell = parent.Config.Healthcheck, parent.Config.Shell
	}
	config.Volumes = maps.Clone(config.Volumes)
	for _, name := range unwanted {
		delete(config.Volumes, name)
	}
	// A commit needs the container's image, which containerd's store lets an operator remove, and
	// would inherit that image's missing layers.
	if !described(parent) || len(parent.RootFS.Layers) >= maxLayers || len(unwanted) > 0 {
		err = d.flatten(ctx, instance, found, config)
	} else {
		err = d.commit(ctx, instance, found, config)
	}
	if err != nil {
		return err
	}
	saved, err := d.keptSource(ctx, instance.ID)
	if err == nil && saved.kept.Nonce != record.Nonce {
		err = fmt.Errorf("%w: the Docker Engine did not keep the copy of the container's files; check the engine's log", cluster.ErrUnavailable)
	}
	return err
}

func (d *Driver) commit(ctx context.Context, instance driver.Instance, found container.InspectResponse, config *container.Config) error {
	return d.complete(ctx, instance.ID, d.copies, loadCall, func(ctx context.Context) error {
		_, err := d.engine().ContainerCommit(ctx, found.ID, container.CommitOptions{Reference: d.keptImage(instance.ID), Config: config})
		return err
	})
}

// syncEngine flushes the engine's file systems. The engine does not sync a new layer, so a power
// failure could otherwise keep the container's removal and lose the copy of its files.
func (d *Driver) syncEngine(ctx context.Context) error {
	_, directories := d.LocalEngine(ctx)
	result := make(chan error, 1)
	go func() { // syncfs(2) cannot be cancelled
		var errs error
		for _, name := range directories {
			if exists(name) { // else it is in another mount namespace
				errs = errors.Join(errs, precopy.Flush(name))
			}
		}
		result <- errs
	}()
	return await(ctx, result)
}

// dropSuperseded removes the instance's earlier kept images that nothing builds on.
func (d *Driver) dropSuperseded(ctx context.Context, id string) error {
	doing := "remove outdated copies of the files of instance " + id
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	filter := d.mine()
	filter.Add("label", LabelInstance+"="+id)
	filter.Add("dangling", "true")
	found, err := d.engine().ImageList(ctx, image.ListOptions{Filters: filter})
	if err != nil {
		return classify(doing, err)
	}
	for _, one := range found {
		if err := d.images.removeImage(ctx, one.ID); err != nil {
			return classify(doing, err)
		}
	}
	return nil
}

// forgetKept removes what was kept of a deleted instance. The image goes last, because it lists the
// rest.
func (d *Driver) forgetKept(ctx context.Context, id string) error {
	from, err := d.keptSource(ctx, id)
	if errors.Is(err, errUnreadable) { // it may be another node's
		d.log.Warn("leaving an unreadable image of a deleted instance", "image", d.keptImage(id), "error", err)
		return nil
	}
	if err != nil || !from.isKept {
		return err
	}
	if err := d.removeVolumes(ctx, from.kept.Volumes); err != nil {
		return err
	}
	if err := d.dropSuperseded(ctx, id); err != nil {
		return err
	}
	if err := d.images.drop(ctx, from.kept.Image); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	_, err = d.engine().ImageRemove(ctx, from.reference, image.RemoveOptions{Force: true, PruneChildren: true})
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	return classify("remove the saved files of instance "+id, err)
}

// forgetAllKept removes what was kept of every instance of this node.
func (d *Driver) forgetAllKept(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	found, err := d.engine().ImageList(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("reference", d.keptRepository()))})
	if err != nil {
		return classify("list the saved files of instances", err)
	}
	for _, one := range found {
		for _, tag := range one.RepoTags { // the list omits the labels of an incomplete image
			id, isKept := strings.CutPrefix(tag, d.keptRepository()+":")
			if !isKept {
				continue
			}
			if err := d.forgetKept(ctx, id); err != nil {
				return fmt.Errorf("image %s: %w", tag, err)
			}
		}
	}
	return nil
}
