package container

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/ciaocloud/ciao/cluster"
)

// tmpfsMode is the mode of a valid tmpfs, as chmod(2) takes it.
func tmpfsMode(t cluster.Tmpfs) int64 {
	mode, _ := strconv.ParseInt(strings.TrimPrefix(cmp.Or(t.Mode, "1777"), "0o"), 8, 64)
	return mode
}

// tmpfsOptions returns the mount options by target.
func tmpfsOptions(all []cluster.Tmpfs, requirements cluster.Requirements) map[string]string {
	options := map[string]string{}
	for _, t := range all {
		exec := "noexec"
		if t.Exec {
			exec = "exec"
		}
		size := cmp.Or(t.SizeMiB<<20, requirements.Most().MemoryMiB<<20/2)
		options[t.Target] = fmt.Sprintf("rw,nosuid,nodev,%s,size=%d,mode=%o,uid=%d,gid=%d", exec, size, tmpfsMode(t), t.UID, t.GID)
	}
	return options
}

// mayHide reports whether a tmpfs could hide another mount. The engine orders mounts by the depth
// of their targets as written, so /var/run, a link to /run, may be mounted after /run/secrets.
func mayHide(all []cluster.Tmpfs, others []mount.Mount) bool {
	return slices.ContainsFunc(all, func(t cluster.Tmpfs) bool {
		return strings.Count(t.Target, "/") > 1 && len(all)+len(others) > 1
	})
}

// arrangeTmpfs resolves the links in targets that are above other mounts, so that they come first.
func arrangeTmpfs(all []cluster.Tmpfs, others []mount.Mount, plan mountPlan) []cluster.Tmpfs {
	all, others = slices.Clone(all), slices.Clone(others)
	for _, t := range all {
		others = append(others, mount.Mount{Target: t.Target})
	}
	for i, t := range all {
		resolved := plan.resolve(t.Target)
		if slices.ContainsFunc(others, func(m mount.Mount) bool { return strings.HasPrefix(plan.resolve(m.Target), resolved+"/") }) {
			all[i].Target = resolved
		}
	}
	return all
}

// ignoresTmpfsMode reports whether the engine's runtime is runc before 1.1.8, as in Debian 12. That
// gives a tmpfs the mode of its mount point. A mount point that it created itself has 0755, so
// after a restart only root could write.
func (d *Driver) ignoresTmpfsMode(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	version, err := d.engine().ServerVersion(ctx)
	for _, component := range version.Components {
		var v [3]int
		if _, err := fmt.Sscanf(component.Version, "%d.%d.%d", &v[0], &v[1], &v[2]); err == nil && component.Name == "runc" {
			return slices.Compare(v[:], []int{1, 1, 8}) < 0, nil
		}
	}
	return false, err
}

// makeMountPoints gives the mount points in a probe's root the modes of their tmpfs, and reports
// whether that changed anything. The engine refuses this for a read-only container.
func (d *Driver) makeMountPoints(ctx context.Context, probe string, all []cluster.Tmpfs, plan mountPlan) (changed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	var content bytes.Buffer
	archive := tar.NewWriter(&content)
	for _, t := range all {
		header := &tar.Header{Typeflag: tar.TypeDir, Name: "." + plan.resolve(t.Target) + "/", Mode: tmpfsMode(t)}
		if outer, _ := plan.beneath(t.Target); outer.Target != "" || t.Target == "/dev/shm" {
			continue
		}
		const bits = fs.ModePerm | fs.ModeSticky | fs.ModeSetgid | fs.ModeSetuid
		about, err := d.engine().ContainerStatPath(ctx, probe, plan.resolve(t.Target))
		if cerrdefs.IsNotFound(err) || about.Mode.IsDir() && about.Mode&bits != header.FileInfo().Mode()&bits {
			if err := archive.WriteHeader(header); err != nil {
				return false, err
			}
			changed = true
		}
	}
	if err := archive.Close(); err != nil || !changed {
		return false, err
	}
	return true, d.engine().CopyToContainer(ctx, probe, "/", &content, container.CopyToContainerOptions{})
}
