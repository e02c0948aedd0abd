package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster/driver"
)

// The engine gives access to an image's files only through a container. A probe is such a
// container. It has the instance's name and own volumes but no attached ones, and never starts.
// After a crash it counts as generation 0, and the next Create or Delete removes it.

func isProbe(found container.InspectResponse) bool {
	return found.Config.Labels[LabelGeneration] == "0" && found.HostConfig.NetworkMode.IsNone()
}

// prepare fills the instance's empty volumes, and returns the image and the mounts of its new
// container.
func (d *Driver) prepare(ctx context.Context, instance driver.Instance, from source, progress func(step, message string)) (reference string, mounts []mount.Mount, err error) {
	attached := binds(instance)
	empty, err := emptyVolumes(instance, from.kept.Filled)
	if err != nil {
		return "", nil, err
	}
	if len(empty) == 0 && len(from.kept.Volumes) == 0 && (len(attached) == 0 || len(from.declared) == 0) {
		return from.reference, attached, nil
	}
	probe, err := d.makeProbe(ctx, instance, from)
	if err != nil {
		return "", nil, err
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
	links := links{
		driver:      d,
		container:   probe.ID,
		known:       map[string]string{"/": "/"},
		directories: map[string]bool{"/": true},
	}
	plan := mountPlan{attached, from, func(name string) string { return links.resolve(ctx, name) }}
	mounts, unwanted := plan.mounts(), plan.unwanted()
	for _, m := range mounts { // so that fill never acts on a failed look-up
		plan.resolve(m.Target)
	}
	if links.err != nil {
		return "", nil, links.err
	}
	if err := d.fill(ctx, probe, empty, plan, progress); err != nil || len(unwanted) == 0 {
		return from.reference, mounts, err
	}
	progress("volume", "copying the image without its VOLUME "+absolute(unwanted[0]))
	config := keptConfig(probe, keptRecord{Image: d.reference(instance), Volumes: from.kept.Volumes, Filled: from.kept.Filled})
	config.Volumes = maps.Clone(config.Volumes)
	for _, name := range unwanted {
		delete(config.Volumes, name)
	}
	copying = true
	if err := d.flatten(ctx, instance, probe, config); err != nil {
		return "", nil, err
	}
	return d.keptImage(instance.ID), mounts, d.syncEngine(ctx)
}

func (d *Driver) makeProbe(ctx context.Context, instance driver.Instance, from source) (container.InspectResponse, error) {
	instance.Generation = 0
	host := &container.HostConfig{NetworkMode: "none"}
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
		about, err := l.driver.engine.ContainerStatPath(ctx, l.container, resolved)
		if err != nil && !cerrdefs.IsNotFound(err) {
			l.err = fmt.Errorf("look up %s in the image: %w", resolved, err)
		}
		resolved = cmp.Or(about.LinkTarget, resolved) // the engine has followed all links
		l.directories[resolved] = about.Mode.IsDir() || about.LinkTarget != ""
	}
	l.known[name] = resolved
	return resolved
}
