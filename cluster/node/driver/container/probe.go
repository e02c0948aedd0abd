package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/subpath"
)

// The engine gives access to an image's files only through a container. A probe is such a
// container. It has the instance's name and own volumes but no attached ones, and never starts.
// After a crash it counts as generation 0, and the next Create or Delete removes it.

func isProbe(found container.InspectResponse) bool {
	return found.Config.Labels[LabelGeneration] == "0" && found.HostConfig.NetworkMode.IsNone() && !isHooked(found)
}

// prepared is what a new container is made of.
type prepared struct {
	reference string // of its image
	mounts    []mount.Mount
	tmpfs     []cluster.Tmpfs
}

// prepare fills the instance's empty volumes and creates its missing subpaths and mount points. It
// makes a probe only if something depends on the image's files.
func (d *Driver) prepare(ctx context.Context, instance driver.Instance, from source, progress func(step, message string)) (ready prepared, err error) {
	attached, configuration := binds(instance), configurationMounts(instance)
	ready = prepared{from.reference, attached, instance.Spec.Tmpfs}
	empty, err := emptyVolumes(instance, from.kept.Filled)
	if err != nil {
		return ready, err
	}
	needsMountPoints := false
	if len(ready.tmpfs) > 0 {
		if needsMountPoints, err = d.ignoresTmpfsMode(ctx); err != nil {
			return ready, err
		}
	}
	needsSubpaths := slices.ContainsFunc(instance.Volumes, subpath.Missing)
	if len(empty) == 0 && len(from.kept.Volumes) == 0 && (len(attached) == 0 || len(from.declared) == 0) &&
		!needsMountPoints && !needsSubpaths && !mayHide(ready.tmpfs, slices.Concat(attached, configuration)) {
		return ready, nil
	}
	probe, err := d.makeProbe(ctx, instance, from)
	if err != nil {
		return ready, err
	}
	copying := false
	defer func() {
		// A copy outlives its caller. Without the probe it could miss files and still replace the
		// kept image, so the next Create or Delete removes the probe.
		if copying && err != nil && ctx.Err() != nil {
			return
		}
		// Volumes that were mounted by name stay.
		err = errors.Join(err, d.remove(context.WithoutCancel(ctx), instance.ID, probe.ID, false, withVolumes))
	}()
	links := d.linksIn(probe.ID)
	plan := mountPlan{attached, from, func(name string) string { return links.resolve(ctx, name) }}
	ready.mounts = plan.mounts()
	ready.tmpfs = arrangeTmpfs(ready.tmpfs, slices.Concat(ready.mounts, configuration), plan)
	unwanted := plan.unwanted()
	for _, m := range ready.mounts { // so that fill never acts on a failed look-up
		plan.resolve(m.Target)
	}
	if links.err != nil {
		return ready, links.err
	}
	if err := d.fill(ctx, probe, instance, empty, plan, progress); err != nil {
		return ready, err
	}
	if needsSubpaths { // after the fill, which needs empty volumes
		as, err := d.userOf(ctx, probe)
		if err == nil {
			err = subpath.Make(instance.Volumes, as.UID, as.GID)
		}
		if err != nil {
			return ready, err
		}
	}
	if err := d.makeVolumePaths(ctx, probe, instance, plan); err != nil {
		return ready, err
	}
	changed := false
	if needsMountPoints {
		changed, err = d.makeMountPoints(ctx, probe.ID, ready.tmpfs, plan)
	}
	if err != nil || !changed && len(unwanted) == 0 {
		return ready, err
	}
	if len(unwanted) > 0 {
		progress("volume", "copying the image without its VOLUME "+absolute(unwanted[0]))
	}
	copying, ready.reference = true, d.keptImage(instance.ID)
	record := keptRecord{Image: d.images.reference(instance), Volumes: from.kept.Volumes, Filled: from.kept.Filled}
	if err := d.save(ctx, instance, probe, record, unwanted); err != nil {
		return ready, err
	}
	return ready, d.syncEngine(ctx)
}

func (d *Driver) makeProbe(ctx context.Context, instance driver.Instance, from source) (container.InspectResponse, error) {
	instance.Generation = 0
	// A tmpfs keeps the engine from mounting a VOLUME of the image at its mount point.
	host := &container.HostConfig{NetworkMode: "none", Tmpfs: tmpfsOptions(instance.Spec.Tmpfs, instance.Spec.Requirements)}
	for _, own := range from.kept.Volumes {
		host.Mounts = append(host.Mounts, own.mount())
	}
	if err := d.request(ctx, instance.ID, d.engineConfig(instance, from.reference), host, nil); err != nil {
		return container.InspectResponse{}, err
	}
	return d.existing(ctx, instance.ID)
}

// links resolves symbolic links in a container, such as /var/run, and remembers the first error.
type links struct {
	driver      *Driver
	container   string
	known       map[string]string
	directories map[string]bool // resolved paths that may have entries
	err         error
}

func (d *Driver) linksIn(containerID string) *links {
	return &links{driver: d, container: containerID, known: map[string]string{"/": "/"}, directories: map[string]bool{"/": true}}
}

// resolve takes a clean absolute path, which need not exist.
func (l *links) resolve(ctx context.Context, name string) string {
	if resolved, ok := l.known[name]; ok {
		return resolved
	}
	parent := l.resolve(ctx, path.Dir(name))
	resolved := path.Join(parent, path.Base(name))
	if l.directories[parent] && l.err == nil {
		ctx, cancel := context.WithTimeout(ctx, quickCall)
		defer cancel()
		about, err := l.driver.engine().ContainerStatPath(ctx, l.container, resolved)
		if err != nil && !cerrdefs.IsNotFound(err) {
			l.err = fmt.Errorf("look up %s in the image: %w", resolved, err)
		}
		resolved = cmp.Or(about.LinkTarget, resolved) // the engine has followed all links
		l.directories[resolved] = about.Mode.IsDir() || about.LinkTarget != ""
	}
	l.known[name] = resolved
	return resolved
}
