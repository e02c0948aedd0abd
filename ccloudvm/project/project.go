// Package project gives a directory its own VMs, as its ccloudvm.yaml or package detect describes.
//
// The file is untrusted: it comes with a clone, and the guest can edit it. Whatever it asks of the
// host beyond the directory needs the user's consent first, which is stored in the VMs' records.
// No path below the directory is passed to QEMU, because a guest can replace any of them with a
// symbolic link at any time. Nothing here deletes a VM.
package project

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// File is the name of a project file.
const File = "ccloudvm.yaml"

// Project is a directory and its VMs.
type Project struct {
	Dir string // without symbolic links
	// Incomplete is set by [Project.Up] if detection has left commands out. A note says why.
	Incomplete bool

	id     string
	m      *instance.Manager
	vms    []*state.Record
	agents []*state.Record // the VMs of coding agents, which are not among vms
	former []string        // VMs of an earlier directory at this path

	granted  []string // what the user has consented to for other VMs than vms
	copied   string   // the top of the checkout, if the VMs have a copy of it instead of a mount
	detected []byte   // stands in for a missing file
	notes    []string
}

// Notes returns what the user should know after [Project.Up], whether or not that has failed.
func (p *Project) Notes() []string { return p.notes }

func refuse(class error, format string, args ...any) error {
	return &ccloudvm.Error{Class: class, Text: fmt.Sprintf(format, args...)}
}

// Find returns the project that contains the working directory, or nil. It does not read the file,
// and a directory with VMs remains a project even if the file is deleted.
func Find(m *instance.Manager) (*Project, error) {
	all, err := records(m)
	if err != nil {
		return nil, err
	}
	physical, _ := filepath.EvalSymlinks(m.Caller.WorkDir)
	for _, dir := range slices.Compact([]string{physical, m.Caller.WorkDir}) {
		for ; filepath.IsAbs(dir) && dir != "/"; dir = filepath.Dir(dir) {
			resolved, err := filepath.EvalSymlinks(dir)
			if err != nil {
				continue
			}
			p := &Project{Dir: resolved, id: identify(resolved), m: m}
			p.claim(all)
			if _, err := os.Lstat(filepath.Join(dir, File)); err == nil || len(p.vms) > 0 {
				// A worktree below a project without a file gets its own VM.
				if w := findWorkTree(physical); err != nil && w.own != "" && inside(resolved, w.top) {
					return at(m, w.top)
				}
				return p, nil
			}
		}
	}
	return nil, nil
}

// records returns the readable records of all projects' VMs.
func records(m *instance.Manager) (all []*state.Record, err error) {
	names, err := m.Layout.Names()
	for _, name := range names {
		if r, err := m.Record(name); err == nil && r.Project != nil && r.Throwaway == nil {
			all = append(all, r)
		}
	}
	return all, err
}

func (p *Project) claim(all []*state.Record) {
	// A file system snapshot has the same identity, so it is a move only if the original is gone.
	isOwn := func(dir, id string) bool { return id == p.id && (dir == p.Dir || identify(dir) != p.id) }
	p.vms, p.agents, p.former = nil, nil, nil
	for _, r := range all {
		if link := r.Project; isOwn(link.Dir, link.DirID) {
			p.vms = append(p.vms, r)
		} else if a := link.Agent; a != nil && isOwn(a.Dir, a.DirID) {
			p.agents = append(p.agents, r)
		} else if link.Dir == p.Dir {
			p.former = append(p.former, r.Name)
		}
	}
}

// identify returns an identity that survives a rename, and that a guest cannot forge. Inode
// numbers are reused, so without a birth time it falls back to the path.
func identify(dir string) string {
	var s unix.Statx_t
	if resolved, _ := filepath.EvalSymlinks(dir); resolved != dir {
		return ""
	}
	if err := unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_INO|unix.STATX_BTIME, &s); err != nil || s.Mask&unix.STATX_BTIME == 0 || s.Btime.Sec == 0 {
		return dir
	}
	return fmt.Sprintf("%d-%d.%09d", s.Ino, s.Btime.Sec, s.Btime.Nsec)
}

func (p *Project) vm(machine string) *state.Record {
	for _, r := range p.vms {
		if r.Project.Machine == machine {
			return r
		}
	}
	return nil
}

// Names returns the names of the project's VMs, or else that of the agent's VM for the branch. It
// is an error if there are none.
func (p *Project) Names() (names []string, err error) {
	for _, r := range p.vms {
		names = append(names, r.Name)
	}
	if r := p.created(); r != nil {
		names = append(names, r.Name)
	}
	if len(names) > 0 {
		return names, nil
	}
	if len(p.agents) > 0 {
		now, _ := findWorkTree(p.Dir).identify()
		if r := p.AgentVM(strings.TrimPrefix(now.branch, "refs/heads/"), ""); r != nil {
			return []string{r.Name}, nil
		}
		return nil, refuse(ccloudvm.ErrNotFound, "the project in %s has only the VMs of agents: name one that `ccloudvm agent` lists, or create its own with `ccloudvm up`", p.Dir)
	}
	if err := p.unreadable(); err != nil {
		return nil, refuse(ccloudvm.ErrState, "cannot tell whether the project in %s has a VM: %v", p.Dir, err)
	}
	return nil, refuse(ccloudvm.ErrNotFound, "the project in %s has no VM: create it with `ccloudvm up`, or name another instance", p.Dir)
}

// unreadable returns an error if the record of any VM exists but cannot be read. Only the record
// names a VM's project, so that VM could belong to this one.
func (p *Project) unreadable() error {
	names, _ := p.m.Layout.Names() // Find has reported any error
	for _, name := range names {
		if _, err := p.m.Record(name); errors.Is(err, ccloudvm.ErrState) && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// lockFile exists once up has run in the directory.
func (p *Project) lockFile() string {
	return filepath.Join(p.m.Layout.State, "projects", fmt.Sprintf("%.8x.lock", sha256.Sum256([]byte(p.id))))
}

var projectKey = lazyregexp.New(`(?m)^project *:`)

// hasProjectKey reports whether the file has the key that a plain workload lacks.
func (p *Project) hasProjectKey() bool { return projectKey.MatchString(readIn(p.Dir, File)) }

// Current returns the project that a command without a name refers to, or nil. Until up has run
// there, a file without the key project may be a plain workload. It then counts as a project only
// if other projects have VMs, which the command must not select by accident. A repository without
// a file counts only if another such repository has a VM.
func Current(m *instance.Manager) (*Project, error) {
	p, err := Find(m)
	if p == nil && err == nil {
		if all, _ := records(m); slices.ContainsFunc(all, func(r *state.Record) bool { return r.Project.Detected != "" }) {
			p, _ = FindOrDetect(m) // the working directory may be gone
		}
		return p, nil
	}
	if p == nil || len(p.vms) > 0 {
		return p, err
	}
	if _, err := os.Stat(p.lockFile()); !os.IsNotExist(err) || p.hasProjectKey() {
		return p, nil
	}
	if all, err := records(m); len(all) == 0 {
		return nil, err
	}
	return p, nil
}

// Resolve returns the VM that an empty name, or a machine's name, means in the working directory.
// Other names, and all names outside a project, are returned unchanged.
func Resolve(m *instance.Manager, name string) (string, error) {
	p, err := Current(m)
	if p == nil {
		return name, err
	}
	if name == "" {
		names, err := p.Names()
		if err != nil {
			return "", err
		}
		if len(names) > 1 {
			return "", refuse(ccloudvm.ErrInvalid, "specify one of the project's VMs: %s", strings.Join(names, ", "))
		}
		return names[0], nil
	}
	r := p.vm(name)
	if r == nil || r.Name == name {
		return name, nil
	}
	if _, err := os.Stat(m.Layout.Dir(name)); err == nil {
		return "", refuse(ccloudvm.ErrInvalid, "%s is both a machine of this project and another VM: write %s, or leave the directory to use the other", name, r.Name)
	}
	return r.Name, nil
}

// WorkDir returns the working directory by the path at which a VM has mounted it. That differs from
// its present path if the VM's project has moved since the last up.
func WorkDir(m *instance.Manager, name string) string {
	if p, _ := Find(m); p != nil {
		physical, _ := filepath.EvalSymlinks(m.Caller.WorkDir)
		for _, r := range p.vms {
			if rest, below := strings.CutPrefix(physical+"/", p.Dir+"/"); below && r.Name == name && r.Project.Dir != p.Dir {
				return filepath.Join(r.Project.Dir, rest)
			}
		}
	}
	return m.Caller.WorkDir
}

// inside reports whether path is dir or below it.
func inside(dir, path string) bool {
	rest, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rest)
}
