package grant

import (
	"path"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// mountTable lists the node's mounts.
type mountTable []*mountinfo.Info

// holder returns the mount that contains a path without symbolic links. It touches no file system.
func (t mountTable) holder(name string) *mountinfo.Info {
	var above mountTable
	for _, m := range t {
		if within(name, m.Mountpoint) {
			above = append(above, m)
		}
	}
	isTop := func(m *mountinfo.Info) bool {
		return !slices.ContainsFunc(above, func(other *mountinfo.Info) bool { return other != m && other.ID == m.Parent })
	}
	// A chroot's table lacks the root. Among a mount's children, the outermost hides the others.
	holder := &mountinfo.Info{ID: -1, Mountpoint: "/", Root: "/"}
	for {
		var next *mountinfo.Info
		for _, m := range above {
			isChild := m != holder && (m.Parent == holder.ID || holder.ID < 0 && isTop(m))
			if isChild && (next == nil || len(m.Mountpoint) < len(next.Mountpoint)) {
				next = m
			}
		}
		if next == nil {
			return holder
		}
		holder = next
	}
}

// isMounted reports whether a directory is on a file system that is mounted at or below a mount
// point. An automounter's placeholder does not count.
func (t mountTable) isMounted(directory, mountPoint string) bool {
	holder := t.holder(directory)
	return holder.FSType != "autofs" && within(holder.Mountpoint, mountPoint)
}

// location is a place in a file system, however that is mounted.
type location struct {
	device [2]int
	path   string
}

func rootOf(m *mountinfo.Info) location {
	root := m.Root
	// NFS reports every root as /, and has the server's path in the source.
	if _, export, found := strings.Cut(m.Source, ":/"); found && strings.HasPrefix(m.FSType, "nfs") {
		root = path.Join("/", export)
	}
	return location{[2]int{m.Major, m.Minor}, root}
}

func (l location) contains(other location) bool {
	return l.device == other.device && within(other.path, l.path)
}

func (t mountTable) locate(name string) location {
	holder := t.holder(name)
	return location{rootOf(holder).device, path.Join(rootOf(holder).path, strings.TrimPrefix(name, holder.Mountpoint))}
}

// identity returns a directory's path through the first of the widest mounts that contain it.
func (t mountTable) identity(directory string) string {
	at := t.locate(directory)
	var widest *mountinfo.Info
	for _, m := range t {
		if rootOf(m).contains(at) && (widest == nil || len(rootOf(m).path) < len(rootOf(widest).path)) {
			widest = m
		}
	}
	if widest == nil {
		return directory
	}
	return path.Join(widest.Mountpoint, strings.TrimPrefix(at.path, rootOf(widest).path))
}

// fstabMountPoints returns the mount points in the text of fstab(5).
func fstabMountPoints(text string) (all []string) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\134`, `\`)
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) > 2 && fields[0][0] != '#' && path.IsAbs(fields[1]) {
			all = append(all, path.Clean(unescape.Replace(fields[1])))
		}
	}
	return all
}

// NestedMounts returns the relative paths of the file systems that are mounted in a directory. It
// omits bind mounts, which may be files, and the snapshots that ZFS mounts on demand.
func NestedMounts(directory string) (paths []string) {
	all, _ := mountinfo.GetMounts(nil) // Open reports a failure
	holder := mountTable(all).holder(directory)
	for _, m := range all {
		if inside, found := strings.CutPrefix(m.Mountpoint, directory+"/"); found && m.Parent == holder.ID && m.Root == "/" && !strings.Contains(m.Mountpoint, "/.zfs/") {
			paths = append(paths, inside)
		}
	}
	return paths
}
