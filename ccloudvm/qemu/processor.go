package qemu

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Processor is the CPU that a running guest sees.
type Processor struct {
	Model      string            `json:"model"`    // as for -cpu, without options
	Features   []string          `json:"features"` // sorted
	Properties map[string]string `json:"properties"`

	disabled []string // see [Processor.On]
}

// identity lists the properties of an x86 CPU that are no features, and that QEMU may take from
// the host or change between versions.
var identity = []string{"vendor", "family", "model", "stepping", "model-id", "level", "level-func7", "xlevel", "phys-bits"}

// unpinned lists the features that QEMU sets from the topology or from the guest's state, and
// pcommit, which no real CPU has and newer QEMUs no longer emulate.
var unpinned = []string{"apic", "cmp-legacy", "ht", "pcommit"}

// knownFeatures returns all features that can be pinned in this QEMU, sorted.
func (h Host) knownFeatures() []string {
	all := slices.Sorted(slices.Values(slices.Concat(h.Features, h.Lacking)))
	return without(all, unpinned)
}

func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(name string) bool { return slices.Contains(others, name) })
}

// Missing returns those of the features that the host cannot provide.
func (h Host) Missing(features []string) []string {
	// The model max never has topoext, even if the host supports it.
	return without(without(features, h.Features), []string{"topoext"})
}

// On returns the processor for [Machine.Processor] on a host. It disables every other feature that
// this host's QEMU knows, including those that were unknown where the guest booted.
func (p Processor) On(host Host) *Processor {
	p.disabled = without(host.knownFeatures(), p.Features)
	return &p
}

// Differences names what a guest would notice if its processor were replaced by the other one.
func (p Processor) Differences(other Processor) []string {
	names := slices.Concat(without(p.Features, other.Features), without(other.Features, p.Features))
	if p.Model != other.Model {
		names = append(names, fmt.Sprintf("model (%s instead of %s)", other.Model, p.Model))
	}
	for _, name := range slices.Sorted(maps.Keys(p.Properties)) {
		if was, is := p.Properties[name], other.Properties[name]; was != is {
			names = append(names, fmt.Sprintf("%s (%s instead of %s)", name, is, was))
		}
	}
	return names
}

// processor adds the identity of an x86 CPU, and returns the value of -cpu.
func (a *args) processor(p Processor) string {
	for _, name := range identity {
		value, has := p.Properties[name]
		if name == "phys-bits" { // it varies only in the models that take it from the host
			name = "host-phys-bits-limit"
		}
		if has { // not in -cpu, which cannot escape the commas of a brand string
			a.add("-global", "driver=x86_64-cpu,property="+name+",value="+escape(value))
		}
	}
	options := []string{p.Model, "enforce=on"}
	for _, name := range p.Features {
		options = append(options, name+"=on")
	}
	for _, name := range p.disabled {
		options = append(options, name+"=off")
	}
	return strings.Join(options, ",")
}

// Processor describes the machine's CPU. host must describe the same QEMU.
func (m *Monitor) Processor(ctx context.Context, host Host) (p Processor, err error) {
	var cpus []struct {
		Path string `json:"qom-path"`
	}
	if err := m.Execute(ctx, "query-cpus-fast", nil, &cpus); err != nil {
		return p, err
	} else if len(cpus) == 0 {
		return p, errors.New("the machine has no CPU")
	}
	cpu, err := m.properties(ctx, cpus[0].Path, slices.Concat(host.knownFeatures(), identity, []string{"type"}))
	if err != nil {
		return p, err
	}
	if p.Properties, err = m.properties(ctx, "/machine", []string{"gic-version"}); err != nil {
		return p, err
	}
	for name, value := range cpu {
		switch {
		case name == "type":
			p.Model = strings.TrimSuffix(strings.TrimSuffix(value, "-x86_64-cpu"), "-arm-cpu")
		case slices.Contains(identity, name):
			p.Properties[name] = value
		case value == "true":
			p.Features = append(p.Features, name)
		}
	}
	slices.Sort(p.Features)
	return p, nil
}

// properties returns those of the named properties that an object has, as text.
func (m *Monitor) properties(ctx context.Context, path string, names []string) (map[string]string, error) {
	var all []struct{ Name string }
	if err := m.Execute(ctx, "qom-list", map[string]any{"path": path}, &all); err != nil {
		return nil, err
	}
	values := map[string]string{}
	for _, one := range all {
		if !slices.Contains(names, one.Name) {
			continue
		}
		var value json.RawMessage
		if err := m.Execute(ctx, "qom-get", map[string]any{"path": path, "property": one.Name}, &value); err != nil {
			return nil, err
		}
		var text string
		if json.Unmarshal(value, &text) != nil { // a number or a boolean
			text = string(value)
		}
		values[one.Name] = text
	}
	return values, nil
}

// CPUModels returns the names of QEMU's CPU models, sorted.
func (m *Monitor) CPUModels(ctx context.Context) (names []string, err error) {
	var models []struct{ Name string }
	err = m.Execute(ctx, "query-cpu-definitions", nil, &models)
	for _, one := range models {
		names = append(names, one.Name)
	}
	slices.Sort(names)
	return names, err
}

// CPUFeatures returns the features of a CPU model, whether or not the host can provide them.
func (m *Monitor) CPUFeatures(ctx context.Context, model string) ([]string, error) {
	cpu, err := m.expand(ctx, model)
	return cpu.features(true), err
}

// HostFeatures returns the CPU features that the machine's accelerator can provide. With KVM they
// depend on the host's processor, microcode and kernel.
func (m *Monitor) HostFeatures(ctx context.Context) ([]string, error) {
	return m.CPUFeatures(ctx, "max")
}

// LostFeatures returns those of an earlier [Monitor.HostFeatures] that are no longer provided. It
// ignores names that this QEMU does not know.
func (m *Monitor) LostFeatures(ctx context.Context, had []string) ([]string, error) {
	cpu, err := m.expand(ctx, "max")
	return slices.DeleteFunc(without(had, unpinned), func(name string) bool { return cpu[name] != false }), err
}

// expansion has the properties of a CPU model.
type expansion map[string]any

func (m *Monitor) expand(ctx context.Context, model string) (expansion, error) {
	var target struct{ Arch string }
	if err := m.Execute(ctx, "query-target", nil, &target); err != nil {
		return nil, err
	}
	kind := "full" // the only one on arm64; on x86 it includes properties that are no features
	if target.Arch == "x86_64" {
		kind = "static"
	}
	var expanded struct{ Model struct{ Props expansion } }
	err := m.Execute(ctx, "query-cpu-model-expansion", map[string]any{"type": kind, "model": map[string]any{"name": model}}, &expanded)
	return expanded.Model.Props, err
}

func (e expansion) features(enabled bool) (names []string) {
	for name, value := range e {
		if value == enabled {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
