package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// numberedName is what follows the name of an entry in the names of its instances: a number, and
// how often others have taken over from it.
var numberedName = lazyregexp.New(`^(-([1-9][0-9]{0,4}))?(?:-r([0-9]{1,6}))?$`)

// placed is an instance with its number among those of an entry of a manifest.
type placed struct {
	*api.Instance
	suffix    string // the number as it is in the name; empty for the bare name
	number    int
	successor int
}

// families index the existing instances by the names of the entries that they may belong to.
type families struct {
	byStem map[string][]placed
	entry  map[string]int // that has each name
}

func familiesOf(entries []config.Instances, instances []api.Instance) families {
	f := families{byStem: map[string][]placed{}, entry: map[string]int{}}
	for n, wanted := range entries {
		for _, name := range wanted.Names() {
			f.entry[name] = n
		}
	}
	for i := range instances {
		if instances[i].Service != "" || instances[i].Job != "" {
			continue
		}
		name := instances[i].Name
		for end := len(name); end > 0; end = strings.LastIndexByte(name[:end], '-') {
			parts := numberedName.FindStringSubmatch(name[end:])
			if parts == nil {
				break
			}
			number, _ := strconv.Atoi(parts[2]) // digits, or nothing
			successor, _ := strconv.Atoi(parts[3])
			f.byStem[name[:end]] = append(f.byStem[name[:end]], placed{&instances[i], parts[1], max(1, number), successor})
		}
	}
	return f
}

// of returns the instances of an entry, by number. An entry of one instance gives it the entry's
// name, and an entry of several gives them NAME-1, NAME-2, …. NAME counts as number 1, so that
// another count never adds instances beside existing ones. Names of other entries are theirs.
// During an evacuation two instances may stand for one; the one in service counts.
func (f families) of(entry int, stem string) []placed {
	found := map[string]placed{}
	for _, i := range f.byStem[stem] {
		if owner, named := f.entry[i.Name]; named && owner != entry || i.Replaces != "" {
			continue
		}
		if before, there := found[i.suffix]; !there || before.successor < i.successor {
			found[i.suffix] = i
		}
	}
	return sorting.Sorted(maps.Values(found), func(a, b placed) int { return cmp.Or(a.number-b.number, cmp.Compare(a.Name, b.Name)) })
}

// planInstances finds out how many instances of an entry are missing. It asks for all at once if
// none is there, so that all or none are made, and else for each that is missing.
func (p *Plan) planInstances(entry int, all families) {
	wanted := p.files.Instances[entry]
	var names []string
	var different []*api.Instance
	numbers := map[int][]string{}
	for _, i := range all.of(entry, wanted.Name) {
		if i.State != cluster.Deleting && i.Workload == wanted.Workload && maps.Equal(i.Labels, wanted.Labels) {
			names = append(names, i.Name)
			numbers[i.number] = append(numbers[i.number], i.Name)
			p.Existing = append(p.Existing, *i.Instance)
		} else if _, named := all.entry[i.Name]; named {
			different = append(different, i.Instance)
		}
	}
	if len(different) > 0 {
		p.problems = append(p.problems, p.files.InInstances(entry, "", contradiction(different, wanted.Workload)))
	}
	missing := wanted.Count - len(names)
	if missing < 0 {
		p.problems = append(p.problems, p.files.InInstances(entry, "count", surplus(wanted, names)))
		return
	}
	request := api.CreateInstances{Workload: wanted.Workload, Name: wanted.Name, Count: wanted.Count, Labels: wanted.Labels}
	if len(names) == 0 {
		p.requests = append(p.requests, planned[api.CreateInstances]{entry, request})
	}
	for n, name := range wanted.Names() {
		if missing == 0 {
			break
		}
		if numbers[n+1] != nil {
			continue
		}
		missing--
		numbers[n+1] = []string{name}
		p.missing[thing{"instance", name}] = true
		if len(names) > 0 {
			request.Name, request.Count = name, 1
			p.requests = append(p.requests, planned[api.CreateInstances]{entry, request})
		}
	}
	for _, number := range slices.Sorted(maps.Keys(numbers)) {
		p.names = append(p.names, numbers[number]...)
	}
}

// contradiction says why instances that have names of an entry are not those that it wants.
func contradiction(different []*api.Instance, workload string) error {
	i, more := different[0], ""
	if len(different) > 1 {
		more = fmt.Sprintf(" (%d more of this entry differ, too)", len(different)-1)
	}
	if i.State == cluster.Deleting {
		return conflict("instance %s is being deleted: apply the file again when it is gone (`ciao delete instance %s --wait`)%s", i.Name, i.Name, more)
	}
	if i.Workload == workload {
		return conflict("instance %s has other labels: write them into the file, or change them with `ciao update instance %s`%s", i.Name, i.Name, more)
	}
	return conflict("instance %s is there with another workload: delete it first%s", i.Name, more)
}

// surplus says which instances exceed the count of their entry.
func surplus(wanted config.Instances, names []string) error {
	const shown = 10
	extra := names[wanted.Count:]
	if len(extra) > shown {
		extra = append(extra[:shown:shown], "…", extra[len(extra)-1])
	}
	return conflict("there are %d instances of %s, and the file wants %d: apply deletes nothing; delete what you do not need (`ciao delete instance %s`), or write count: %d",
		len(names), wanted.Name, wanted.Count, strings.Join(extra, " "), len(names))
}
