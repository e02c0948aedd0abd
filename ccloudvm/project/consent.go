package project

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/ciaocloud/ciao/ccloudvm"
)

// gate asks the user about each request once.
type gate struct {
	dir     string
	ask     func(requests []string) error
	earlier []string // what the user allowed before
	granted []string // what the file uses now; consent to anything else lapses
}

func (g *gate) Allow(requests ...string) error {
	if fresh := except(distinct(requests), slices.Concat(g.earlier, g.granted)); len(fresh) > 0 {
		if err := g.ask(fresh); err != nil {
			return err
		}
	}
	g.granted = distinct(slices.Concat(g.granted, requests))
	return nil
}

func (g *gate) Open(path string) (*os.File, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	top := g.dir
	if !inside(top, path) {
		if err := g.Allow(fmt.Sprintf("read the workload %q", path)); err != nil {
			return nil, err
		}
		top = filepath.Dir(path)
	}
	root, err := os.OpenRoot(top) // a link that appears meanwhile cannot lead out of it
	if err != nil {
		return nil, err
	}
	defer root.Close()
	rest, _ := filepath.Rel(top, path)
	file, err := root.OpenFile(rest, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a named pipe
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		file.Close()
		return nil, fmt.Errorf("%q is not a regular file", path)
	}
	return file, nil
}

// confined are the keys that affect only the guest. inherits has passed the gate already, and
// chooseEgress asks about vm.egress.
var confined = []string{
	"base_image", "base_image_name", "workload", "inherits", "needs_nested_vm", "packages", "tools", "images",
	"per_instance", "per_boot", "per_fork", "cache_ignore", "vm.arch", "vm.mem_mib", "vm.cpus", "vm.disk_gib", "vm.auto_ports", "vm.egress",
}

// sites is the forward of the workload ciao for *.localhost, which browsers look for at 127.0.0.1.
var sites = ccloudvm.Port{Host: 18080, Guest: 18080, HostIP: "127.0.0.1", NextFree: true}

// requests lists what a spec needs from the host outside dir. The spec's paths must already be
// resolved. requests removes what is known to be harmless and lists the rest, so a new key needs
// consent by default.
func requests(spec ccloudvm.Spec, dir string) (list []string) {
	for _, m := range spec.VM.Mounts {
		if m.SecurityModel == "none" {
			m.SecurityModel = ""
		}
		m.Tag, m.GuestPath, m.Virtiofs = "", "", false
		switch {
		case m != ccloudvm.Mount{Path: m.Path, ReadOnly: m.ReadOnly}:
			list = append(list, "use vm.mounts: "+asJSON(m))
		case m.Path == dir:
		case m.ReadOnly:
			list = append(list, fmt.Sprintf("read the directory %q", m.Path))
		default:
			list = append(list, fmt.Sprintf("read and write the directory %q", m.Path))
		}
	}
	for _, p := range except(spec.VM.Ports, []ccloudvm.Port{sites}) {
		if p != (ccloudvm.Port{Host: p.Host, Guest: p.Guest, Protocol: p.Protocol, NextFree: p.NextFree}) {
			list = append(list, "use vm.ports: "+asJSON(p))
		} else if spec.VM.HostIP != "" {
			p.HostIP = spec.VM.HostIP
			list = append(list, "use vm.ports: "+asJSON(p))
		}
	}
	spec.VM.Mounts, spec.VM.Ports = nil, nil
	spec.Programs = except(spec.Programs, []string{"ciao", "singlevm", "bat"})
	values := flatten(spec)
	for _, key := range except(slices.Sorted(maps.Keys(values)), confined) {
		list = append(list, "use "+key+": "+values[key])
	}
	return list
}

// flatten returns the values that a spec sets, as JSON, by keys such as vm.cpus.
func flatten(spec ccloudvm.Spec) map[string]string {
	values := map[string]string{}
	for prefix, part := range map[string]any{"": spec, "vm.": spec.VM} {
		var fields map[string]json.RawMessage
		_ = json.Unmarshal([]byte(asJSON(part)), &fields) // both are structs
		for key, value := range fields {
			values[prefix+key] = string(value)
		}
	}
	delete(values, "vm")
	return values
}

// asJSON encodes plain data, which cannot fail.
func asJSON(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

func except[T comparable](list, others []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return slices.Contains(others, item) })
}

func distinct(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }
