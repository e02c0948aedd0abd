package compose

import (
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster/config/machine"
)

// In Docker, all mounts of a path show the same files. Here a path that a service writes is a
// volume, so every other mount of that path, or of a folder around it, must lead to that volume.

// isFile reports whether a mounted path is a file. Its volume decides, if it has one.
func (t *translator) isFile(path string) bool {
	if volume, exists := t.ownCopy(path); exists && volume.Folder.File {
		return true
	}
	return t.inspect(path).kind == regularFile
}

func isDatabase(path string) bool {
	return slices.Contains([]string{".db", ".sqlite", ".sqlite3"}, filepath.Ext(path))
}

// stateFiles returns the mounted files that are meant to be written: databases, empty ones such as
// acme.json, and those that have a volume already. As one of a workload's files, such a file would
// lose its writes with its instance.
func (t *translator) stateFiles(all []*mount) map[string]bool {
	state := map[string]bool{}
	for _, m := range all {
		if m.Type == types.VolumeTypeBind && !m.ReadOnly && !isTimeZone(m.Source) && t.isFile(m.Source) {
			volume, _ := t.ownCopy(m.Source)
			state[m.Source] = t.size(m) <= 0 || isDatabase(m.Source) || volume.Filled
		}
	}
	return state
}

// roots maps each mounted folder and read-only database to the outermost folder that must share its
// volume, so that writes through one mount are visible through the other. A read-only mount of the
// whole project is exempt, because it must follow the user's edits.
func (t *translator) roots(all []*mount, state map[string]bool) map[string]string {
	writable := map[string]bool{}
	for _, m := range all {
		if m.Type == types.VolumeTypeBind && t.inspect(m.Source).err == nil && (!t.isFile(m.Source) || isDatabase(m.Source) && !state[m.Source]) {
			writable[m.Source] = writable[m.Source] || !m.ReadOnly
		}
	}
	outermost := func(path string, counts func(outer string) bool) string {
		for dir, root := path, path; ; dir = filepath.Dir(dir) {
			if _, mounted := writable[dir]; mounted && counts(dir) {
				root = dir
			}
			if dir == filepath.Dir(dir) {
				return root
			}
		}
	}
	written := map[string]bool{}
	for path := range writable {
		if writable[path] {
			written[outermost(path, func(outer string) bool {
				_, hasProject := machine.Below(outer, t.WorkingDir)
				return writable[outer] || !hasProject
			})] = true
		}
	}
	roots := map[string]string{}
	for path := range writable {
		if root := outermost(path, func(outer string) bool { return written[outer] }); root != path {
			roots[path] = root
		}
	}
	return roots
}

// nestVolumes mounts the volumes of written paths inside a service's mounts of folders around them.
func (t *translator) nestVolumes(name string, stores map[string]*store) {
	for _, m := range slices.Clone(t.mounts[name]) {
		if m.store == nil || m.store.path == "" {
			continue
		}
		for _, id := range sorted(stores) {
			inner := stores[id]
			if inner.path == "" || inner == m.store || !inner.writable {
				continue
			}
			// A service that writes a file itself rarely looks for it in a writable folder, too.
			if !m.ReadOnly && !slices.ContainsFunc(inner.writers, func(writer string) bool { return writer != name }) {
				continue
			}
			relative, inside := machine.Below(t.resolved(m.Source), t.resolved(inner.path))
			target := path.Join(m.Target, relative)
			if !inside || relative == "." || t.hides(name, m.Target, target) || len(t.mounts[name]) > maxMounts {
				continue
			}
			v := types.ServiceVolumeConfig{Type: types.VolumeTypeBind, Source: inner.path, Target: target, ReadOnly: m.ReadOnly}
			nested := &mount{ServiceVolumeConfig: v, key: m.key, store: inner, nested: true}
			if t.isFile(inner.path) {
				nested.subpath = filepath.Base(inner.path)
			}
			t.mounts[name] = append(t.mounts[name], nested)
			inner.users += max(new(t.Services[name]).GetScale(), 1)
			if point := (MountPoint{relative, t.isFile(inner.path)}); !m.store.writable && !slices.Contains(m.store.mountPoints, point) {
				m.store.mountPoints = append(m.store.mountPoints, point)
			}
		}
	}
}

// hides reports whether the Compose files give a service a mount inside directory that covers
// target.
func (t *translator) hides(name, directory, target string) bool {
	var others []string
	for _, m := range t.mounts[name] {
		if !m.nested {
			others = append(others, m.Target)
		}
	}
	for _, entry := range t.Services[name].Tmpfs {
		other, _, _ := strings.Cut(entry, ":")
		others = append(others, other)
	}
	within := func(dir, name string) bool { return strings.HasPrefix(path.Clean(name)+"/", path.Clean(dir)+"/") }
	return slices.ContainsFunc(others, func(other string) bool { return !within(other, directory) && within(other, target) })
}
