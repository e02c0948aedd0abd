package process

import (
	"fmt"
	"os"
	"path"
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// A workload's files and secrets are read-only bind mounts, which a view treats like volumes. The
// driver writes nothing for them into the root directory, and the runtime resolves their targets
// within it.

// inCarrier returns the instance with its files in the carrier's directory, which Delete removes.
func inCarrier(c carrier, instance driver.Instance) driver.Instance {
	instance.Directory = c.Directory
	return instance
}

// configurationOf writes the instance's files, and returns them with its secrets.
func configurationOf(c carrier, instance driver.Instance) (all []driver.Volume, err error) {
	instance = inCarrier(c, instance)
	for _, bind := range instance.Binds() {
		volume := driver.Volume{Target: bind.Target, ReadOnly: true}
		volume.Place.Directory = bind.Source
		all = append(all, volume)
	}
	return all, driver.WriteFiles(instance, 0, 0)
}

// accountFiles selects the files that may define the process's user.
func accountFiles(all []driver.Volume) []driver.Volume {
	return slices.DeleteFunc(slices.Clone(all), func(v driver.Volume) bool { return v.Target != "/etc/passwd" && v.Target != "/etc/group" })
}

// arrangeConfiguration resolves the targets, and checks that the runtime can mount them.
func arrangeConfiguration(v view, all []driver.Volume) (arranged []driver.Volume, err error) {
	for _, bind := range all {
		target, problem := v.mountPoint(bind.Target, bind.Target == cluster.SecretsDirectory)
		if problem != "" {
			return nil, fmt.Errorf("%w: cannot provide %s: %s", cluster.ErrInvalid, bind.Target, problem)
		}
		bind.Target = target
		v, arranged = v.with([]driver.Volume{bind}), append(arranged, bind)
	}
	return arranged, nil
}

// mountPoint resolves the target of a file or directory, or says what is in the way.
func (v view) mountPoint(name string, isDirectory bool) (target, problem string) {
	target, info, err := v.resolve(name)
	holds := func(directory string) bool { return within(target, directory) }
	switch {
	case target == "/", slices.ContainsFunc([]string{"/proc", "/sys", "/dev"}, holds):
		return "", fmt.Sprintf("it is a link to %s; change the image or the target", target)
	case err == nil && info.IsDir() && !isDirectory:
		return "", "it is a directory; add the file's name to the target"
	case err == nil && !info.IsDir() && isDirectory:
		return "", "the image has a file there; remove it"
	case err == nil:
		return target, ""
	case !os.IsNotExist(err):
		return "", "there is a file or a loop of links on the way; change the image or the target"
	case slices.ContainsFunc(v.shared, holds):
		return "", "its directory is the node's, and is read-only; choose another target, such as /opt/" + path.Base(name)
	}
	for _, outer := range slices.Backward(v.volumes) {
		if holds(outer.Target) {
			if outer.ReadOnly {
				return "", outer.Target + " is read-only; choose another target"
			}
			break
		}
	}
	return target, ""
}

// configurationMounts writes the files for the process's user, and returns their mounts with that
// of the secrets.
func configurationMounts(c carrier, described description) (mounts []specs.Mount, err error) {
	for _, bind := range described.Bound {
		mounts = append(mounts, bound(bind))
	}
	return mounts, driver.WriteFiles(inCarrier(c, described.Instance), int(described.UID), int(described.GID))
}
