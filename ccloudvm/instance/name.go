package instance

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// Resolve returns the instance with this name. An empty name means the only instance, apart from
// those of `run --rm`.
func (m *Manager) Resolve(name string) (string, error) {
	names, err := m.Layout.Names()
	if err == nil && m.Alias != nil {
		name, err = m.Alias(m, name)
	}
	if err != nil {
		return "", err
	}
	if name == "" {
		names = slices.DeleteFunc(names, func(name string) bool {
			r, err := m.Layout.Load(name)
			return err == nil && r.Throwaway.Owned()
		})
	}
	switch {
	case name != "":
		if err := state.CheckName(name); err != nil {
			return "", err
		}
		if !slices.Contains(names, name) {
			return "", m.Layout.NotFound(name)
		}
		return name, nil
	case len(names) == 1:
		return names[0], nil
	case len(names) == 0:
		return "", &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: "there are no instances: create one with `ccloudvm create debian-12`"}
	default:
		return "", &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: "specify an instance: " + strings.Join(names, ", ")}
	}
}
