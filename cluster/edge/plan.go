package edge

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/view"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// expand returns the containers of a valid request, with names, defaults and copies.
func expand(request edgeapi.Run) (all []edgeapi.Container) {
	for _, c := range request.Containers {
		c = c.WithDefaults()
		if c.Name == "" {
			c.Name = generateName(c.Image)
		}
		if request.Count <= 1 {
			all = append(all, c)
			continue
		}
		for n, stem := 1, c.Name; n <= request.Count; n++ {
			c.Name = edgeapi.CopyName(stem, n)
			all = append(all, c)
		}
	}
	return all
}

var notInName = lazyregexp.New(`[^a-z0-9]+`)

// generateName returns a name such as nginx-k7qx2m.
func generateName(image string) string {
	repository, _, _ := strings.Cut(image, "@")
	stem, _, _ := strings.Cut(path.Base(repository), ":")
	stem = notInName.ReplaceAllString(strings.ToLower(stem), "-")
	stem = cmp.Or(strings.Trim(stem[:min(len(stem), 40)], "-"), "container")
	return stem + "-" + strings.ToLower(rand.Text()[:6])
}

// group is the containers that go to one host.
type group []edgeapi.Container

// groupsOf returns the groups in the order of placing. Those with ports come first, in the user's
// order, so that later ones can be told where they are. Of the rest, the hardest to place is first.
func groupsOf(containers []edgeapi.Container) (groups []group) {
	colocated := -1
	for _, c := range containers {
		switch {
		case c.Colocate && colocated >= 0:
			groups[colocated] = append(groups[colocated], c)
			continue
		case c.Colocate:
			colocated = len(groups)
		}
		groups = append(groups, group{c})
	}
	rank := func(g group) []int32 {
		switch need := g.need(); {
		case g.hasPorts():
			return []int32{0}
		case need.High:
			return []int32{1, -need.MemoryMiB}
		default:
			return []int32{2, -need.MemoryMiB}
		}
	}
	sorting.SortStable(groups, func(a, b group) int { return slices.Compare(rank(a), rank(b)) })
	return groups
}

func (g group) hasPorts() bool {
	return slices.ContainsFunc(g, func(c edgeapi.Container) bool { return len(c.Ports) > 0 })
}

func (g group) need() view.Room {
	var sum cluster.Resources
	class := edgeapi.Low
	for _, c := range g {
		if sum = sum.Add(c.Resources()); c.CPUClass == edgeapi.High {
			class = edgeapi.High
		}
	}
	return view.RoomOf(sum, class)
}

func (g group) String() string {
	var names []string
	for _, c := range g {
		names = append(names, c.Name)
	}
	return listed(names, ", ")
}

// withAddresses tells a group's containers where earlier ones are, through NAME_HOST, NAME_PORT and
// NAME_PORT_<container port>. The user's own variables win. It leaves out those that would exceed a
// bound, and reports whether all fit.
func (g group) withAddresses(earlier []edgeapi.Status) (_ group, complete bool) {
	variables := addressVariables(earlier)
	if len(variables) == 0 {
		return g, true
	}
	g, complete = slices.Clone(g), true
	for i, c := range g {
		for fit := min(len(variables), cluster.MaxEnvironment); ; fit /= 2 {
			g[i].Environment = map[string]string{}
			for _, v := range variables[:fit] {
				g[i].Environment[v.name] = v.value
			}
			maps.Copy(g[i].Environment, c.Environment)
			if fit == 0 || g[i].Validate() == nil && fit*len(g) <= maxAddedVariables {
				complete = complete && fit == len(variables)
				break
			}
		}
	}
	return g, complete
}

// maxAddedVariables keeps a placement below edgeapi.MaxMessage.
const maxAddedVariables = 4096

type variable struct{ name, value string }

// addressVariables returns the most useful variables first.
func addressVariables(earlier []edgeapi.Status) []variable {
	var first, rest []variable
	for _, s := range earlier {
		if len(s.Ports) == 0 {
			continue
		}
		prefix := strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
		if prefix[0] <= '9' {
			prefix = "_" + prefix
		}
		first = append(first, variable{prefix + "_HOST", s.Member.String()}, variable{prefix + "_PORT", strconv.Itoa(s.Ports[0].Published)})
		for i, p := range s.Ports {
			if !slices.ContainsFunc(s.Ports[:i], func(o edgeapi.PublishedPort) bool { return o.Port == p.Port }) {
				rest = append(rest, variable{fmt.Sprintf("%s_PORT_%d", prefix, p.Port), strconv.Itoa(p.Published)})
			}
		}
	}
	return append(first, rest...)
}

// maxListed is how many items a message names.
const maxListed = 10

func listed(items []string, separator string) string {
	list := strings.Join(items[:min(len(items), maxListed)], separator)
	if more := len(items) - maxListed; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}

func describe(room view.Room) string {
	text := fmt.Sprintf("%s CPUs, %d MiB", room.Resources().CPU, room.MemoryMiB)
	if room.High {
		text += ", CPU class high"
	}
	return text
}
