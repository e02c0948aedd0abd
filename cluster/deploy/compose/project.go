// Package compose translates Docker Compose files into a manifest, and lists what the user's
// machine must supply with it: built images, mounted folders and secrets. It reads files only
// through a [machine.Machine], and neither writes any nor talks to a cluster or an engine. Start
// reading at [Load].
package compose

import (
	"io"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
)

// Options say where a project is, as the flags of docker compose do.
type Options struct {
	Files      []string  // -f; without any, they are searched for from WorkingDir upwards
	Name       string    // -p
	Directory  string    // --project-directory
	EnvFiles   []string  // --env-file
	Profiles   []string  // --profile
	Services   []string  // only these and their dependencies; all if empty
	NoDeps     bool      // --no-deps: leave out the dependencies of Services
	WorkingDir string    // absolute
	Environ    []string  // as os.Environ returns it
	Stdin      io.Reader // for the file -
	// Machine has the files; nil is the local one.
	Machine machine.Machine

	// stored has the files of a deployment by path; see AsDeployed. The content is nil if it must
	// be read from the machine, because the source lacks it or a secret in it.
	stored map[string][]byte
}

// Identity is a project's name and location.
type Identity struct {
	Name      string // in the cluster
	Directory string // empty if the name was given and there is no file
	Implied   bool   // the name is only that of the directory
	// Machine has the directory. It is nil if the project was not found through files.
	Machine machine.Machine
}

// Project is a translated Compose project.
type Project struct {
	Identity
	// Files has the manifest, whose name is the project's, and locates later refusals in the
	// Compose files. A service follows its dependencies. Its workload has its name, and its first
	// alias is its name in the Compose file.
	Files *config.Files

	Builds    []Build
	Folders   []Folder
	Written   []WrittenPath
	Secrets   []Secret
	Externals []External
	Watches   []Watch
	// Platforms lists the services that ask for an architecture.
	Platforms []Platform
	// RestartsWith maps services to the dependencies that have `restart: true`, by cluster name.
	RestartsWith map[string][]string
	// MountSources has, by cluster name, a hash of where a service's mounts and secrets come from.
	MountSources map[string]string
	// FolderVolumes names the volumes that stand for mounted folders and files.
	FolderVolumes []string
	// Replaced maps the volumes whose place grants take to their paths.
	Replaced map[string]string
	// Shares names the grants that relative paths have matched.
	Shares []string
	// Foreign lists everything that the files declare external, whether or not a service uses it.
	Foreign []External
	// Isolation describes the groups in Files that internal networks have generated.
	Isolation Isolation
	// BuildEnv has the variables that the secrets of Builds come from, as NAME=VALUE.
	BuildEnv []string
	// Inactive has the cluster names of the services that profiles or Options.Services leave out.
	Inactive []string
	// Notes name what is ignored or changed, one line each.
	Notes []string
	// NotePlaces has the FILE:LINE that each note begins with, or "".
	NotePlaces []string
	// Warnings name the likely mistakes, and the protections that do not apply, one line each.
	Warnings []string
	// [Project.Retranslate] can make a difference only if one of these is set.
	MountsPaths, MayUseGrants bool

	translate func(existing) (*Project, error)
	source    func(exists func(string) bool) cluster.SourceContent
}

// IsExternal reports whether the files declare a volume or secret external.
func (p *Project) IsExternal(kind, name string) bool {
	return slices.Contains(p.Foreign, External{Kind: kind, Name: name})
}

// Omit makes the services with these cluster names inactive, and removes the images, folders,
// volumes and secrets that no other service needs.
func (p *Project) Omit(names []string) {
	f := p.Files
	for n := len(f.Services) - 1; n >= 0; n-- {
		if slices.Contains(names, f.Services[n].Name) {
			p.Inactive = append(p.Inactive, f.Services[n].Name)
			f.RemoveService(n)
		}
	}
	images, volumes, secrets := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, w := range f.Workloads {
		images[w.Spec.Image] = true
		for _, v := range w.Spec.Volumes {
			images[v.Image], volumes[v.Volume] = true, true
		}
		for _, name := range w.Spec.Secrets {
			secrets[name] = true
		}
	}
	for n := len(f.Volumes) - 1; n >= 0; n-- {
		if volumes[f.Volumes[n].Name] {
			images[f.Volumes[n].Image] = true
		} else {
			f.RemoveVolume(n)
		}
	}
	p.Builds = slices.DeleteFunc(p.Builds, func(b Build) bool { return !images[b.Image] })
	p.Folders = slices.DeleteFunc(p.Folders, func(f Folder) bool { return !images[f.Image] })
	p.Secrets = slices.DeleteFunc(p.Secrets, func(s Secret) bool { return !secrets[s.Name] })
}

// Build is an image that is built on the user's machine and uploaded.
type Build struct {
	Place   string // FILE:LINE, for messages
	Service string // in the Compose file
	Image   string // name of the upload, which the workloads use
	Tag     string // the service's image, if it names one

	Context    string            // absolute path, or a URL
	Dockerfile string            // as docker build --file takes it; may be empty
	Inline     string            // content of the Dockerfile, in place of a file
	Target     string            // stage
	Args       map[string]string // --build-arg
	// Flags are the further arguments of docker build, such as --no-cache or --secret=id=x,src=y.
	Flags []string
	// Always means that pull_policy requests a build at each up.
	Always bool
	// Pull, if set, makes up use an existing image named Tag, and build only if there is none. With
	// PullNever, up checks the local Docker Engine and no registry.
	Pull cluster.PullPolicy
}

// Folder is a mounted directory, or a file that is large or must keep its owner. It is uploaded as
// a tar image; that of a file has one entry with the file's base name.
type Folder struct {
	Place  string // FILE:LINE, for messages
	Source string // absolute path
	Image  string // name of the upload
	// Volume is the manifest's volume that is filled from the image once. It is empty if all mounts
	// are read-only: then each instance gets its own copy, and a change is a new revision.
	Volume string
	// MountPoints are empty in the upload, even if they have content in Source.
	MountPoints []MountPoint
	// Empty means that only the directory itself is uploaded, for its owner and mode. It has a
	// Volume even if all mounts are read-only.
	Empty bool
	// Kept means that the machine lacks the content, so the copy in the cluster must stay.
	Kept bool
}

// MountPoint is a path in a folder at which a volume is mounted.
type MountPoint struct {
	Path string // relative, with slashes
	File bool
}

// Secret is a secret that up creates or rotates.
type Secret struct {
	Place string // FILE:LINE, for messages
	Name  string // in the cluster
	Value []byte
	// FromFile means that Docker would mount a file, so that a restart shows its current content.
	FromFile bool
	// Withheld means that the value is unknown, so the secret in the cluster must stay.
	Withheld bool
}

// External is a volume or secret that must exist already.
type External struct {
	Place string // FILE:LINE, for messages
	Kind  string // volume or secret
	Name  string // in the cluster
}
