package compose

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
)

// Copy is a volume or an upload that replaces a mounted path in one of the tenant's projects.
type Copy struct {
	Name      string
	Project   string
	Directory string // of its project; empty if that is unknown
	// Folder is zero for an upload, and for a volume whose client did not record it.
	Folder   cluster.VolumeFolder
	Volume   bool
	Filled   bool // the volume began as a copy of the path
	ReadOnly bool // no service writes to it
}

// Retranslate translates the project's files again, and now takes the tenant's grants and copies of
// paths into account. It discards all edits of the project. A mount that would miss another
// project's data is refused, or with force gets a note.
func (p *Project) Retranslate(copies []Copy, grants Grants, force bool) error {
	return p.retranslate(existing{copies: copies, grants: grants, force: force, settled: true})
}

// TranslateOffline is Retranslate without a cluster. Paths become copies, and the names of the
// grants for devices are guessed.
func (p *Project) TranslateOffline() error { return p.retranslate(existing{offline: true}) }

func (p *Project) retranslate(known existing) error {
	again, err := p.translate(known)
	if err == nil {
		*p = *again
	}
	return err
}

// existing is the cluster state that a translation takes into account.
type existing struct {
	copies    []Copy
	grants    Grants
	force     bool
	settled   bool // the cluster has been asked
	offline   bool // it will not be asked
	unmounted bool // no mounted path is needed
}

// isNamedFor reports whether the copy's name is one that its project derives from hostName.
func (c Copy) isNamedFor(hostName string) bool {
	id, text := folderIdentity(c.Project, hostName)
	plain := slug(text, maxName)
	return c.Name == folderName(plain, id) || c.Name == folderName(hashed(plain, id, maxName), id)
}

// ownCopy finds the project's volume for a mounted path.
func (t *translator) ownCopy(path string) (Copy, bool) {
	name := t.hostName(path)
	for _, c := range t.copies {
		if c.Volume && c.Project == t.name && c.isNamedFor(name) {
			return c, true
		}
	}
	return Copy{}, false
}

// pathOf returns the path that a copy replaces, and whether it equals, contains or lies inside
// path. If the copy records no path, pathOf infers it from the copy's name.
func (t *translator) pathOf(c Copy, path string) (string, bool) {
	if c.Folder.Path != "" {
		_, inside := machine.Below(c.Folder.Path, path)
		_, around := machine.Below(path, c.Folder.Path)
		return c.Folder.Path, inside || around
	}
	if !filepath.IsAbs(c.Directory) { // unknown, or not on a machine like this one
		return "", false
	}
	directory := t.resolved(c.Directory)
	for above := path; above != filepath.Dir(above); above = filepath.Dir(above) {
		relative, inside := machine.Below(directory, above)
		if inside && relative != "." {
			relative = "./" + relative
		}
		if c.isNamedFor(relative) || !inside && above == path && c.isNamedFor(filepath.ToSlash(above)) {
			return above, true
		}
	}
	rest, named := strings.CutPrefix(c.Name, c.Project+"-mount-")
	_, around := machine.Below(path, directory)
	return filepath.Join(directory, rest), around && named && !strings.HasPrefix(rest, "up-")
}

// checkOtherProjects reports a mount whose path overlaps one that another project has copied to the
// cluster, if either project writes to it. Each would see only its own copy.
func (s *service) checkOtherProjects(m *mount) {
	t := s.t
	path, name := t.resolved(m.Source), t.hostName(m.Source)
	for _, c := range t.copies {
		if c.Project == t.name || m.nested || c.Folder.Granted {
			continue
		}
		theirs, overlaps := t.pathOf(c, path)
		switch writes := m.store != nil && m.store.writable; {
		case overlaps && c.ReadOnly && writes:
			t.note(m.key, name, fmt.Sprintf("project %s has its own copy of this path, and does not see what is written here", c.Project))
		case !overlaps || c.ReadOnly || t.unrelated(m, theirs):
		case t.force || writes && t.hasVolume(m.store.path):
			t.note(m.key, name, fmt.Sprintf("a separate copy, without what project %s writes to its volume %s", c.Project, c.Name))
		default:
			t.refuse(m.key, "%s would lack the data that project %s has in its volume %s; mount that volume in both projects, "+
				"with `external: true` and `name: %[3]s`, or use --force for a separate copy; "+
				"--force also permits discarding data, which `up --force --dry-run` lists", name, c.Project, c.Name)
		}
	}
}

func (t *translator) hasVolume(path string) bool {
	_, exists := t.ownCopy(path)
	return exists
}

// unrelated reports whether a mount is not meant to show another project's data, although their
// paths overlap.
func (t *translator) unrelated(m *mount, theirs string) bool {
	path := t.resolved(m.Source)
	if _, aroundProject := machine.Below(theirs, t.resolved(t.WorkingDir)); aroundProject && path != theirs && t.inProject(path) {
		return true // this project is a part of their source tree
	}
	if m.store == nil { // a small file follows the user's edits
		return path != theirs && !isDatabase(path)
	}
	// This project also writes to the path, and its writable mount is checked instead.
	return !m.store.writable && slices.ContainsFunc(t.allMounts(), func(other *mount) bool {
		if other.Type != types.VolumeTypeBind || other.store == nil || !other.store.writable {
			return false
		}
		_, inside := machine.Below(t.resolved(other.Source), theirs)
		return inside
	})
}
