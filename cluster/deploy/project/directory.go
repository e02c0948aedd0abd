package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
)

// A project records the directory that first started it, in its services' labels and in its
// volumes. Two directories with the same base name are thus told apart for as long as either
// exists.

// home returns the recorded directory. It is empty for a new project, and for one whose services
// were deleted before volumes recorded it.
func (p *Project) home() string {
	for _, s := range p.Services {
		if home := s.Labels[cluster.ComposeDirectoryLabel]; home != "" {
			return home
		}
	}
	for _, v := range p.Volumes {
		if v.Project == p.Name && v.Directory != "" {
			return v.Directory
		}
	}
	return ""
}

// here returns the current directory of the project, shortened to fit in a label. Uploaded
// files have none, and leave the project where it is.
func (p *Project) here() string {
	directory := p.Directory
	if machine.IsUpload(p.Machine) {
		directory = cmp.Or(p.home(), p.Origin)
	}
	return strings.ToValidUTF8(directory[max(0, len(directory)-cluster.MaxLabelValue):], "")
}

// away reports whether another directory than the current one has started the project.
func (p *Project) away() bool {
	home := p.home()
	if home == "" || home == p.here() {
		return false
	}
	return p.Machine == nil || !p.Machine.SameFile(home, p.Directory)
}

// CheckDirectory refuses a project that is only named after its directory, if another directory of
// that name has started it.
func (p *Project) CheckDirectory() error {
	if !p.Implied || !p.away() {
		return nil
	}
	state := "was started from " + p.home()
	if len(p.Services) == 0 {
		state += " and still has volumes"
	}
	return conflict("project %s %s, and this is %s; for another project, give it a name with `name:` or -p; "+
		"for the same one, use -p %[1]s, or move it here with `ciao compose up --take-over`", p.Name, state, p.Directory)
}

// CheckFolders judges the use of existing volumes for the folders that the files mount. A named
// project can be managed from any machine, but a second copy of it on one machine has its own
// folders, and must not get the first one's data.
func (p *Project) CheckFolders(files *compose.Project) error {
	existing := namesOf(where(p.Volumes, func(v api.Volume) bool {
		return v.Project == p.Name && slices.Contains(files.FolderVolumes, v.Name)
	}), volumeName)
	names := strings.Join(existing, ", ")
	switch {
	case len(existing) == 0, machine.IsUpload(p.Machine):
	case p.home() == "":
		p.note("the directory that created %s is unknown; from now on it is %s", names, p.Directory)
	case p.hasTwin():
		return p.twinError(names)
	case p.away():
		p.note("the mounted folders in %s were copied from %s, and get the edits of this directory", names, p.home())
	}
	return nil
}

// CheckTwin refuses the deletion of data from a second copy of the project on this machine, if up
// is refused there because of the first one's mounted folders.
func (p *Project) CheckTwin() error {
	folders := where(p.Volumes, func(v api.Volume) bool { return v.Project == p.Name && compose.IsFolderVolume(p.Name, v.Name) })
	if len(folders) == 0 || !p.hasTwin() {
		return nil
	}
	return p.twinError(strings.Join(namesOf(folders, volumeName), ", "))
}

// hasTwin reports whether the project's recorded directory is another one on this machine, and the
// user has not said that both are the same project.
func (p *Project) hasTwin() bool {
	return !p.Pinned && p.Machine != nil && p.away() && p.Machine.SameFile(p.home(), p.home()) // it exists
}

func (p *Project) twinError(volumes string) error {
	return conflict("project %s keeps the mounted folders of %s in %s, and this is %s; for another project, give it another name; "+
		"for the same one, use -p %[1]s, or move it here with `ciao compose up --take-over`", p.Name, p.home(), volumes, p.Directory)
}

// recordDirectory records a directory in the volumes that the project's services, past or present,
// have created. files may be nil.
func (p *Project) recordDirectory(ctx context.Context, directory string, files *compose.Project) error {
	all, err := persistentVolumes(ctx, p.Client)
	if err != nil || directory == "" {
		return err
	}
	for _, v := range all {
		if v.Directory == directory || !p.owns(v, cmp.Or(files, noFiles())) {
			continue
		}
		_, err := p.Client.UpdateVolume(ctx, v.ID, api.UpdateVolume{Project: p.Name, Directory: directory})
		if errors.Is(err, cluster.ErrInvalid) { // the controller is too old
			return nil
		}
		if unlessGone(err) != nil {
			return fmt.Errorf("record the directory of volume %s: %w", v.Name, err)
		}
	}
	return nil
}
