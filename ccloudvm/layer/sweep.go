package layer

import (
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/diskspace"
)

// limits bound the layers that no instance needs.
type limits struct {
	setUps, installs int
	bytes            int64 // the most recently used layer is kept even if it is larger
}

var idleLimits = limits{setUps: 5, installs: 20, bytes: 20 << 30}

// superfluous returns the unused layers that are not ready, are superseded, or exceed the limits.
// The most recently used layers are kept.
func superfluous(layers []Layer, users map[string][]string, left limits) (names []string) {
	kept := map[string]bool{}
	byName := map[string]Layer{}
	for _, l := range layers {
		byName[l.Name] = l
	}
	// added returns the layers that are kept only if l is.
	added := func(l Layer) (names []string, bytes int64) {
		for at, found := l, true; found && !kept[at.Name] && !slices.Contains(names, at.Name); at, found = byName[at.Below] {
			names, bytes = append(names, at.Name), bytes+at.bytes
		}
		return names, bytes
	}
	hold := func(names []string, _ int64) {
		for _, name := range names {
			kept[name] = true
		}
	}
	for _, l := range layers {
		if len(users[l.Name]) > 0 {
			hold(added(l))
		}
	}
	type place struct{ key, shape, sources, locks string }
	taken, first := map[place]bool{}, true
	for _, l := range slices.SortedFunc(slices.Values(layers), func(a, b Layer) int { return b.Used.Compare(a.Used) }) {
		at, slots := place{key: l.Key, sources: l.sources()}, &left.setUps
		if l.Memory != nil {
			at.shape = l.Memory.Shape
		}
		if l.Install != nil {
			at.locks, slots = l.Install.Locks, &left.installs
		}
		if chain, bytes := added(l); !kept[l.Name] {
			if !l.Ready || l.Fork || taken[at] || *slots == 0 || bytes > left.bytes && !first {
				continue
			}
			hold(chain, bytes)
			*slots, left.bytes, first = *slots-1, left.bytes-bytes, false
		}
		taken[at] = taken[at] || l.Ready
	}
	for _, l := range layers {
		if !kept[l.Name] {
			names = append(names, l.Name)
		}
	}
	return names
}

// Sweep removes the layers that are no longer worth keeping. users lists the instances that need
// each layer. The others get at most half of the space that would be free without them.
func (s Store) Sweep(users map[string][]string) (err error) {
	layers, bound, idle := s.List(), idleLimits, int64(0)
	for i, l := range layers {
		if layers[i].bytes = image.DiskUsage(s.Path(l.Name)); len(users[l.Name]) == 0 {
			idle += layers[i].bytes
		}
	}
	if space, unknown := diskspace.Of(s.Dir); unknown == nil {
		bound.bytes = min(bound.bytes, (int64(space.Free)+idle)/2)
	}
	for _, name := range superfluous(layers, users, bound) {
		err = errors.Join(err, s.Remove(name))
	}
	return err
}
