package launcher

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/launcher/space"
)

// SpaceConfig makes a launcher measure its tenants' data; see package space.
type SpaceConfig struct {
	Volumes string // the directory of Config.Storage
	Copies  space.Copies
	// Directories names more of the machine's directories, by path, for the report on a full disk.
	Directories map[string]string
	// Exempt, if not nil, returns a tenant whose disk use is bounded in another way.
	Exempt func() string
}

// spaceLimit bounds the monitor's calls to an engine, before Config.TimeScale is applied.
const spaceLimit = 20 * time.Second

// spaceHost implements space.Node.
type spaceHost struct{ *Launcher }

// resident is a copy of what an owner has published about a tenant's instance.
type resident struct {
	payload.InstanceReport
	name, image string
	spec        *cluster.WorkloadSpec
	volumes     []payload.Volume
}

func (h spaceHost) residents() (all []resident) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range h.owners {
		if o.reported.Tenant != "" && o.reported.Kind != cluster.KindCNCI {
			all = append(all, resident{o.reported, o.name, o.image, o.spec, o.volumes})
		}
	}
	return all
}

func (r resident) writers() []space.Writer {
	if r.State != cluster.Active && (r.State != cluster.Starting || r.Restarts == 0) { // a first start may copy data
		return nil
	}
	return []space.Writer{{Instance: r.Instance, Generation: r.Generation}}
}

// volumeAt returns the id of the volume that holds a path of the instance; empty if none does.
func (r resident) volumeAt(path string) string {
	var innermost payload.Volume
	for _, v := range r.volumes {
		if strings.HasPrefix(path+"/", v.Target+"/") && len(v.Target) > len(innermost.Target) {
			innermost = v
		}
	}
	return innermost.ID
}

func (h spaceHost) Disks(ctx context.Context) []string {
	return append(h.engineDisks(ctx), h.config.Directory)
}

func (h spaceHost) engineDisks(ctx context.Context) []string {
	locator, able := h.drivers[cluster.KindContainer].(driver.Locator)
	if !able {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, h.config.scaled(spaceLimit))
	defer cancel()
	return locator.Disks(ctx)
}

func (h spaceHost) Data(ctx context.Context, thorough bool) (all []*space.Data) {
	volumes, footprints := h.localVolumes(ctx), h.footprints(ctx, thorough)
	for _, r := range h.residents() {
		for _, v := range r.volumes {
			if data := volumes[v.ID]; data != nil {
				data.Name, data.Tenant, data.SizeMiB = cmp.Or(v.Name, v.ID), r.Tenant, max(data.SizeMiB, v.SizeMiB)
				if !v.ReadOnly {
					data.Writers = append(data.Writers, r.writers()...)
				}
			}
		}
		f := footprints[r.Instance]
		for path, bytes := range f.Deleted {
			if id := r.volumeAt(path); volumes[id] != nil {
				volumes[id].Parts[0].Hidden += bytes
			} else if id == "" { // any other volume is in Ceph
				f.LayerBytes += bytes
			}
		}
		all = append(all, &space.Data{
			ID: r.Instance, Name: r.name, Tenant: r.Tenant, Writers: r.writers(), Parts: h.ownParts(ctx, r, f),
			SizeMiB: r.spec.Requirements.DiskMiB, Bounded: r.Kind == cluster.KindVM,
		})
	}
	return slices.AppendSeq(all, maps.Values(volumes))
}

func (h spaceHost) localVolumes(ctx context.Context) map[string]*space.Data {
	volumes := map[string]*space.Data{}
	for _, id := range h.volumesHere(ctx) {
		if place, err := h.config.Storage.Find(ctx, id); err == nil {
			part := space.Part{Path: cmp.Or(place.Directory, place.File.Path), Copied: true}
			volumes[id] = &space.Data{ID: id, Volume: true, Bounded: place.Directory == "", Parts: []space.Part{part}}
		}
	}
	return volumes
}

// footprints locates containers, by instance. It omits those whose layer could not be measured.
func (h spaceHost) footprints(ctx context.Context, deleted bool) map[string]driver.Footprint {
	if len(h.engineDisks(ctx)) == 0 {
		return nil
	}
	exempt := ""
	if h.config.Space.Exempt != nil {
		exempt = h.config.Space.Exempt()
	}
	ctx, cancel := context.WithTimeout(ctx, h.config.scaled(spaceLimit))
	defer cancel()
	found, err := h.drivers[cluster.KindContainer].(driver.Locator).Footprints(ctx, func(tenant string) bool { return tenant != exempt }, deleted)
	if err != nil {
		h.logger.Debug("cannot locate the files of all containers", "error", err)
	}
	byInstance := map[string]driver.Footprint{}
	for _, f := range found {
		if f.LayerBytes >= 0 && !byInstance[f.Instance].Running {
			byInstance[f.Instance] = f
		}
	}
	return byInstance
}

// ownParts lists where an instance stores data outside its volumes.
func (h spaceHost) ownParts(ctx context.Context, r resident, f driver.Footprint) (parts []space.Part) {
	if owner, able := h.drivers[r.Kind].(driver.Owner); able && r.Kind == cluster.KindVM {
		disks, _ := owner.OwnData(ctx, r.Instance) // after an error it is not measured
		for _, disk := range disks {
			parts = append(parts, space.Part{Path: disk.Place.File.Path, Copied: true})
		}
		return parts
	}
	if r.Kind == cluster.KindContainer && f.Container == "" {
		return nil // after a partial measurement, the next complete one would look like growth
	}
	for _, path := range f.Layer {
		parts = append(parts, space.Part{Path: path})
	}
	for _, path := range f.Directories {
		parts = append(parts, space.Part{Path: path, Copied: true})
	}
	parts = append(parts, space.Part{Path: h.records.path(r.Instance)})
	parts[0].Hidden = f.LayerBytes
	return parts
}

func (h spaceHost) Directories(ctx context.Context) map[string]string {
	all := map[string]string{h.config.Directory: "other files of the launcher", h.records.directory: "disks and logs of instances", h.config.Space.Volumes: "volumes"}
	for _, directory := range h.engineDisks(ctx) {
		all[directory] = "Docker's data (see `docker system df`)"
	}
	maps.Copy(all, h.config.Space.Directories)
	return all
}

func (h spaceHost) TrimImages(short func(path string) bool) {
	if h.config.Images == nil {
		return
	}
	if err := h.config.Images.Trim(h.usesImage, short); err != nil {
		h.logger.Warn("cannot remove unused images from the cache", "error", err)
	}
}

func (h spaceHost) CollectImages(ctx context.Context, isShort func(path string) bool) {
	disks := h.engineDisks(ctx)
	short := func() bool { return slices.ContainsFunc(disks, isShort) }
	collector, able := h.drivers[cluster.KindContainer].(driver.ImageCollector)
	if !able || !short() {
		return
	}
	var needed []driver.Instance
	need := func(tenant string, spec *cluster.WorkloadSpec, digest string) {
		instance := driver.Instance{Tenant: tenant, Spec: *spec}
		if digest != "" {
			instance.Image = &driver.Image{ImageContent: cluster.ImageContent{Digest: digest}}
		}
		if spec.Kind == cluster.KindContainer {
			needed = append(needed, instance)
		}
	}
	h.mu.Lock()
	for _, n := range h.newcomers {
		need(n.start.Tenant, &n.start.Spec, digestOf(n.start.Image))
	}
	h.mu.Unlock()
	for _, r := range h.residents() {
		need(r.Tenant, r.spec, r.image)
	}
	ctx, cancel := context.WithTimeout(ctx, h.config.scaled(spaceLimit))
	defer cancel()
	if err := collector.CollectImages(ctx, needed, short); err != nil {
		h.logger.Warn("cannot remove unused images", "error", err)
	}
}
