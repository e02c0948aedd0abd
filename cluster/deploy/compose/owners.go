package compose

import (
	"archive/tar"
	"io/fs"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
)

// A workload's files belong to its user, and a new volume belongs to root. Where that would change
// who may use a mounted path, the path is uploaded as an archive, which keeps its owner and mode.

// owner is a numeric user and group. The zero value is root.
type owner struct{ uid, gid int }

// ownerOf returns root on the systems whose owners mean nothing in a container.
func (t *translator) ownerOf(info fs.FileInfo) owner {
	if info == nil || t.machine.System() != "linux" {
		return owner{}
	}
	h, err := tar.FileInfoHeader(info, "")
	if err != nil {
		return owner{}
	}
	return owner{h.Uid, h.Gid}
}

// ownedFiles returns the mounted files that must keep their owners.
func (t *translator) ownedFiles() map[string]bool {
	owned := map[string]bool{}
	project, _ := t.machine.Stat(t.WorkingDir)
	for name, mounts := range t.mounts {
		for _, m := range mounts {
			if t.size(m) >= 0 && !isTimeZone(m.Source) && t.keepsOwner(m.Source, t.Services[name].User, t.ownerOf(project)) {
				owned[m.Source] = true
			}
		}
	}
	return owned
}

// keepsOwner reports whether access to a file depends on its owner. A file of the project's owner
// may be restricted only by the umask of the checkout, so it counts only if it is private and the
// service names no user who can have it instead.
func (t *translator) keepsOwner(path, user string, project owner) bool {
	host := t.inspect(path)
	if host.kept { // a stored project lacks the files that were uploaded
		return !t.settled || t.ownUpload(path)
	}
	switch mode, has := host.info.Mode(), t.ownerOf(host.info); {
	case has == owner{} || mode&0o004 != 0:
		return false
	case has != project:
		return true
	default:
		name, _, _ := strings.Cut(user, ":")
		return mode&0o077 == 0 && slices.Contains([]string{"", "0", "root"}, name)
	}
}

// unlikeNewVolume reports whether a folder has another owner or mode than a new volume.
func (t *translator) unlikeNewVolume(path string) bool {
	info := t.inspect(path).info
	return t.machine.System() == "linux" && (t.ownerOf(info) != owner{} || info.Mode() != fs.ModeDir|0o755)
}

// isSecret reports whether a mount's target is in the directory of secrets.
func isSecret(m *mount) bool {
	_, inside := machine.Below(cluster.SecretsDirectory, m.Target)
	return inside
}
