package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// A workload's files and secrets are read-only bind mounts. So the engine's records hold only their
// paths, commits and exports leave them out, and the runtime resolves their targets within the
// container's root.

func configurationMounts(instance driver.Instance) (all []mount.Mount) {
	for _, bind := range instance.Binds() {
		all = append(all, mount.Mount{
			Type:        mount.TypeBind,
			Source:      bind.Source,
			Target:      bind.Target,
			ReadOnly:    true,
			BindOptions: &mount.BindOptions{Propagation: mount.PropagationRPrivate, NonRecursive: true},
		})
	}
	return all
}

// isConfiguration tells these mounts from volumes, which are recursive, and from host mounts.
func isConfiguration(m mount.Mount) bool {
	return m.BindOptions != nil && m.BindOptions.NonRecursive && !isHostMount(m)
}

// sameConfiguration reports whether a container has the mounts that its instance needs.
func sameConfiguration(found container.InspectResponse, instance driver.Instance) bool {
	has := slices.DeleteFunc(slices.Clone(found.HostConfig.Mounts), func(m mount.Mount) bool { return !isConfiguration(m) })
	return slices.EqualFunc(has, configurationMounts(instance), func(a, b mount.Mount) bool {
		return a.Source == b.Source && a.Target == b.Target
	})
}

// giveFiles makes the container's user the owner of the workload's files.
func (d *Driver) giveFiles(ctx context.Context, instance driver.Instance) error {
	if len(instance.Spec.Files) == 0 {
		return nil
	}
	found, err := d.existing(ctx, instance.ID)
	if err != nil || found.Config.User == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	release, err := stageSubpaths(ctx, instance.ID, found)
	if err != nil {
		return err
	}
	defer release()
	owner, err := d.userOf(ctx, found)
	if errors.Is(err, cluster.ErrUnavailable) && misplacedConfiguration(err) == nil {
		owner, err = userOfTwin(ctx, d, instance.ID, found)
	}
	if err != nil {
		return cmp.Or(misplacedConfiguration(err), err)
	}
	return driver.Classify(driver.WriteFiles(instance, owner.UID, owner.GID))
}

// badMount is runc's message about a file that it cannot mount.
var badMount = lazyregexp.New(`error mounting "[^"]*(?:/` + driver.FilesDirectory + `/|/values\.)\d+" to rootfs at (".*?")`)

// misplacedConfiguration rewords the error of a file whose target is unusable; nil for others.
func misplacedConfiguration(err error) error {
	found := badMount.FindStringSubmatch(err.Error())
	if found == nil {
		return nil
	}
	if strings.Contains(err.Error(), "read-only file system") {
		return notInReadOnlyVolume(found[1])
	}
	return fmt.Errorf("%w: a file cannot be put at %s: the image has a directory there, or a file or a link into /proc on the way; choose another target", cluster.ErrInvalid, found[1])
}
