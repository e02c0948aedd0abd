package state

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// Project records what an instance got from a project file (package project).
type Project struct {
	// Dir is the directory that owns the instance; it is empty in a cloned VM. DirID identifies
	// it after a move.
	Dir   string `json:"dir"`
	DirID string `json:"dir_id"`
	// GuestDir is the directory's path in the guest unless the file chooses one. A move keeps it.
	GuestDir string `json:"guest_dir"`
	Machine  string `json:"machine,omitempty"`
	Network  string `json:"network,omitempty"` // of the project's machines
	// Granted are the requests that the user has consented to.
	Granted []string `json:"granted,omitempty"`
	// Applied is the spec of the last up. Its host paths contain no symbolic links.
	Applied ccloudvm.Spec `json:"applied"`
	Config  string        `json:"config"` // digest of the cloud-config that set the guest up
	Binds   []Bind        `json:"binds,omitempty"`
	// Localhost has the ports that up has reported. It is nil unless the file has that key.
	Localhost forward.Localhost `json:"localhost,omitzero"`
	// DevContainer is the project's devcontainer.json that run and connect enter.
	DevContainer string `json:"devcontainer,omitempty"`
	// ServicePorts are the ports of the file's services, now or earlier. These ask for no password,
	// so they are not forwarded automatically.
	ServicePorts []uint16 `json:"service_ports,omitempty"`
	// Variables is set if the file gives the guest variables, from services or samples.
	Variables bool `json:"variables,omitempty"`
	// Detected is the digest of the file that up last derived for a directory without one.
	Detected string `json:"detected,omitempty"`
	// HostShare keeps the default size from changing with the host's load.
	HostShare workload.Size `json:"host_share,omitzero"`
	// Pending is set until the guest has the packages, tools and binds.
	Pending bool `json:"pending,omitempty"`
	// Retooled is set once the tools have differed from those of the set-up.
	Retooled bool `json:"retooled,omitempty"`
	// Agent is nil unless `ccloudvm agent` made the instance. Dir is empty then.
	Agent *Agent `json:"agent,omitempty"`
	// Starting is set until a start by `ccloudvm up` has succeeded.
	Starting bool `json:"starting,omitempty"`
}

// Bind is a bind mount within the guest.
type Bind struct {
	From     string `json:"from"`
	To       string `json:"to"`
	ReadOnly bool   `json:"read_only,omitempty"`
	// Copied makes a new From start with the files that To has.
	Copied bool `json:"copied,omitempty"`
}

// Orphaned says that the directory of a project's VM is gone, with the remedy. Otherwise it returns
// "".
func (r *Record) Orphaned() string {
	if r.Project == nil || r.Project.Dir == "" {
		return ""
	}
	if _, err := os.Stat(r.Project.Dir); !os.IsNotExist(err) {
		return ""
	}
	return fmt.Sprintf("its directory %q is gone: run `ccloudvm up` where it is now, or discard the VM and its disk with `ccloudvm delete %s`", r.Project.Dir, r.Name)
}

// CheckProjectPaths refuses the paths of a project file that no longer lead where they did when the
// user consented.
func (r *Record) CheckProjectPaths() error {
	if r.Project == nil {
		return nil
	}
	var paths []string
	for _, m := range r.Project.Applied.VM.Mounts {
		if slices.ContainsFunc(r.Spec.VM.Mounts, func(has ccloudvm.Mount) bool { return has.Path == m.Path }) {
			paths = append(paths, m.Path)
		}
	}
	for _, d := range r.Project.Applied.VM.Drives {
		paths = append(paths, d.Path)
	}
	for _, path := range paths {
		if now, err := filepath.EvalSymlinks(path); err != nil || now != path {
			remedy := "run `ccloudvm up` in the project"
			if !r.Complete { // a set-up cannot continue with other mounts
				remedy = "delete this unfinished VM and " + remedy
			}
			return &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf(
				"%s uses %q, which was moved or replaced by a symbolic link: put it back, or %s", r.Name, path, remedy)}
		}
	}
	return nil
}

// HasBinds reports whether the instance has a project with bind mounts.
func (r *Record) HasBinds() bool { return r.Project != nil && len(r.Project.Binds) > 0 }
