package project

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

const (
	// mountTag is the same in all clones, and has the prefix that keeps it out of a layer's key.
	mountTag = ccloudvm.PathTag + "project"
	// guestOnlyDir holds the guest_only directories in the guest.
	guestOnlyDir = "/var/lib/ccloudvm-guest-only"
)

// machine is a VM as the project file describes it.
type machine struct {
	workload.Machine
	link    state.Project
	workDir string // the project's directory in the guest
}

// load reads and checks the file, and gets consent for all its machines. It changes nothing.
func (p *Project) load(ctx context.Context, ask func([]string) error) ([]machine, error) {
	g := &gate{dir: p.Dir, ask: ask, earlier: slices.Clone(p.granted)}
	network := fmt.Sprintf("project-%.6x", sha256.Sum256([]byte(p.id+p.Dir)))
	finder, ws := p.m.Workloads, p.m.Caller.Workspace(ctx)
	detected := p.detectedDigest()
	for _, r := range p.vms {
		ws.HostShare, detected = cmp.Or(r.Project.HostShare, ws.HostShare), cmp.Or(detected, r.Project.Detected)
		g.earlier, network = append(g.earlier, r.Project.Granted...), cmp.Or(r.Project.Network, network)
	}
	finder.Gate = g
	// The workload ciao mounts the checkout, which is allowed only if that is the project itself.
	if ws.Checkout, _ = filepath.EvalSymlinks(ws.Checkout); ws.Checkout != p.Dir || p.copied != "" {
		ws.Checkout = ""
	}
	loaded, err := workload.LoadProject(ctx, finder, filepath.Join(p.Dir, File), p.detected, ws)
	if err != nil {
		return nil, err
	}
	var wanted []string
	var edited []*workload.Workload // whose cloud-config differs from their VM's
	if info, err := os.Stat(p.Dir); err == nil && info.Mode().Perm()&0o002 != 0 && (p.detected == nil || info.Mode()&os.ModeSticky != 0) {
		wanted = append(wanted, fmt.Sprintf("read and write %q, where any user may have put the project file", p.Dir))
	}
	machines := make([]machine, len(loaded))
	for i, l := range loaded {
		m, spec := &machines[i], &l.Workload.Spec
		m.Machine = l
		m.link = state.Project{Dir: p.Dir, DirID: p.id, GuestDir: p.Dir, Machine: l.Name, Config: l.Workload.ConfigDigest()}
		m.link.Detected, m.link.DevContainer, m.link.HostShare = detected, l.DevContainer, ws.HostShare
		m.link.Variables, m.link.ServicePorts = len(l.Services)+len(l.EnvSamples) > 0, l.ServicePorts()
		if l.Localhost != nil && *l.Localhost {
			m.link.Localhost = forward.Localhost{}
		}
		if r := p.vm(l.Name); r != nil {
			m.link.GuestDir = r.Project.GuestDir
			m.link.ServicePorts = slices.Concat(r.Project.ServicePorts, except(m.link.ServicePorts, r.Project.ServicePorts))
		} else if r := p.created(); r != nil {
			mount, _ := checkoutMount(r.Spec.VM.Mounts)
			m.link.GuestDir = mount.InGuest()
		}
		if err := resolvePaths(spec, p.Dir); err != nil {
			return nil, err
		}
		if err := (state.Overrides{}).Apply(l.Workload, ws.User); err != nil {
			return nil, err
		}
		for _, name := range l.GuestOnly {
			for part := name; part != "."; part = filepath.Dir(part) {
				if info, err := os.Lstat(filepath.Join(p.Dir, part)); err == nil && !info.IsDir() {
					return nil, refuse(ccloudvm.ErrInvalid, "%s: guest_only: the file or symbolic link %q is in the way of the directory %q; move it, or remove the entry", File, part, name)
				}
			}
		}
		if p.copied != "" {
			m.placeCopy(p.copied)
		} else {
			m.placeMounts()
		}
		wanted = append(wanted, requests(*spec, p.Dir)...)
		if l.Name != "" {
			m.link.Network, spec.VM.Networks = network, append(spec.VM.Networks, network)
		}
		if err := workload.Check(*spec, l.Workload.Origins); err != nil {
			return nil, err
		}
		if r := p.vm(l.Name); r != nil && r.Project.Config != m.link.Config {
			edited = append(edited, l.Workload)
		}
		m.link.Applied = *spec
	}
	if err := g.Allow(wanted...); err != nil {
		return nil, err
	}
	// Never advise replacing a VM for a cloud-config that cannot create one.
	for _, w := range edited {
		if err := create.CheckConfig(p.m, w, ws); err != nil {
			return nil, err
		}
	}
	for i := range machines {
		machines[i].link.Granted = g.granted
	}
	return machines, nil
}

// resolvePaths replaces the host paths of a spec by their targets, which is what the user is asked
// about.
func resolvePaths(spec *ccloudvm.Spec, dir string) error {
	for i, m := range spec.VM.Mounts {
		target, err := filepath.EvalSymlinks(m.Path)
		if info, statErr := os.Stat(target); err != nil || statErr != nil || !info.IsDir() {
			return refuse(ccloudvm.ErrInvalid, "%s: vm.mounts: there is no directory %q; create it, or remove the mount", File, m.Path)
		}
		if target != m.Path && !inside(dir, m.Path) {
			spec.VM.Mounts[i].GuestPath = m.InGuest()
		}
		spec.VM.Mounts[i].Path = target
	}
	file := func(key, scheme string, value *string) error {
		if *value == "" || strings.HasPrefix(*value, "http://") || strings.HasPrefix(*value, "https://") {
			return nil
		}
		path := strings.TrimPrefix(*value, "file://")
		if !filepath.IsAbs(path) {
			path = filepath.Join(dir, path)
		}
		target, err := filepath.EvalSymlinks(path)
		switch {
		case err != nil:
			return refuse(ccloudvm.ErrInvalid, "%s: %s: there is no file %q", File, key, path)
		case inside(dir, target):
			return refuse(ccloudvm.ErrInvalid, "%s: %s: a guest could make %q lead to any of your files; move it out of the project", File, key, path)
		case strings.ContainsAny(target, "%?#"): // as a URL, it would name another file
			return refuse(ccloudvm.ErrInvalid, "%s: %s: %q contains %%, ? or #; rename it", File, key, target)
		}
		*value = scheme + target
		return nil
	}
	for i := range spec.VM.Drives {
		if err := file("vm.drives", "", &spec.VM.Drives[i].Path); err != nil {
			return err
		}
	}
	return cmp.Or(file("bios", "", &spec.BIOS), file("base_image_url", "file://", &spec.BaseImageURL))
}

// placeMounts mounts the project's directory, unless the file does. Mounts of its subdirectories
// and guest_only become bind mounts within the guest.
func (m *machine) placeMounts() {
	vm, dir := &m.Workload.Spec.VM, m.link.Dir
	at := slices.IndexFunc(vm.Mounts, func(m ccloudvm.Mount) bool { return m.Path == dir })
	if at < 0 {
		at, vm.Mounts = len(vm.Mounts), append(vm.Mounts, ccloudvm.Mount{Tag: mountTag, Path: dir})
	}
	if own := &vm.Mounts[at]; own.GuestPath == "" && m.link.GuestDir != dir {
		own.GuestPath = m.link.GuestDir
	}
	m.workDir = vm.Mounts[at].InGuest()
	for _, name := range distinct(m.GuestOnly) { // parents first
		m.link.Binds = append(m.link.Binds, state.Bind{From: filepath.Join(guestOnlyDir, url.PathEscape(name)), To: filepath.Join(m.workDir, name)})
	}
	var shared []ccloudvm.Mount
	for _, mount := range vm.Mounts {
		if rest, below := strings.CutPrefix(mount.Path, dir+"/"); below {
			from := filepath.Join(m.workDir, rest)
			m.link.Binds = append(m.link.Binds, state.Bind{From: from, To: cmp.Or(mount.GuestPath, from), ReadOnly: mount.ReadOnly})
		} else {
			shared = append(shared, mount)
		}
	}
	vm.Mounts = shared
}

// GuestOnly returns the directories of a project that exist only on the disk of its VM.
func GuestOnly(r *state.Record) (names []string) {
	if r.Project == nil {
		return nil
	}
	for _, b := range r.Project.Binds {
		if name, err := url.PathUnescape(filepath.Base(b.From)); err == nil && filepath.Dir(b.From) == guestOnlyDir {
			names = append(names, name)
		}
	}
	return names
}
