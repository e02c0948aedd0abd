// Package survival predicts what the death of a node would cost a service or an instance. It asks
// the rules that decide failovers, replacements and restores about a node that is still alive.
//
// Tenants read its results, so they name no node and nothing of other tenants.
package survival

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Settings are the facts about a cluster that are not in its store.
type Settings struct {
	Overcommit cluster.Overcommit
	Ceph       bool
	NodeGrace  time.Duration
	LoneNode   string // id of the node on the machine of the only controller, if any
}

// Forecast looks at one snapshot of the store. It is not safe for concurrent use.
type Forecast struct {
	Settings
	r         store.Reader
	room      map[string]cluster.Resources // by node
	contested map[[2]string]bool           // by tenant and node
}

// New returns a forecast for a snapshot.
func New(r store.Reader, settings Settings) *Forecast {
	settings.Overcommit = cmp.Or(settings.Overcommit, cluster.DefaultOvercommit())
	return &Forecast{settings, r, map[string]cluster.Resources{}, map[[2]string]bool{}}
}

// Service returns the worst that the death of one of a service's nodes would cost it.
func (f *Forecast) Service(s cluster.Service) cluster.Survival {
	members := sorting.Sorted(state.Instances.By(f.r, state.ByService, s.ID), func(a, b cluster.Instance) int { return a.Number - b.Number })
	volumes := f.volumesOf(members)
	if len(members) == 0 { // its volumes outlive its instances
		for k, own := range state.VolumeNames(f.r, s.Tenant, state.MemberName(s, 1), s.Current.Spec) {
			if ref := cmp.Or(own, s.Current.Spec.Volumes[k].Volume); ref != "" {
				v, _ := state.PeekVolume(f.r, s.Tenant, ref) // a missing one has nothing to lose
				volumes = append(volumes, v)
			}
		}
	}
	return describe(s.Name, f.worstOutage(members), f.lossOf(s.Tenant, s.Current.Spec, members, volumes))
}

// Instance returns what the death of an instance's node would cost that instance.
func (f *Forecast) Instance(i cluster.Instance) cluster.Survival {
	one := []cluster.Instance{i}
	return describe(i.Name, f.worstOutage(one), f.lossOf(i.Tenant, i.Spec, one, f.volumesOf(one)))
}

// volumesOf returns the distinct volumes of instances, by name.
func (f *Forecast) volumesOf(instances []cluster.Instance) (volumes []cluster.Volume) {
	for _, i := range instances {
		volumes = slices.AppendSeq(volumes, state.Volumes.By(f.r, state.ByInstance, i.ID))
	}
	sorting.Sort(volumes, func(a, b cluster.Volume) int { return cmp.Compare(state.VolumeName(a), state.VolumeName(b)) })
	return slices.CompactFunc(volumes, func(a, b cluster.Volume) bool { return a.ID == b.ID })
}

// maxRemedies keeps the result short for a service with many volumes.
const maxRemedies = 6

func describe(name string, o outage, l loss) cluster.Survival {
	s := cluster.Survival{Name: name, Outage: o.kind, Downtime: cluster.Duration(o.downtime), Loss: l.kind}
	if l.kind == cluster.LossSinceBackup {
		s.BackedUp = l.backedUp
	}
	switch o.kind {
	case cluster.OutageNone:
		s.Summary = "No outage: " + o.reason + "."
	case cluster.OutageBrief:
		s.Summary = fmt.Sprintf("An outage of about %.0f s: %s.", o.downtime.Seconds(), o.reason)
	default:
		s.Summary = "Down until the node returns or somebody intervenes: " + o.reason + "."
	}
	s.Summary += " " + l.String()
	for _, remedy := range slices.Concat(l.remedies, o.remedies) {
		if len(s.Remedies) < maxRemedies && !slices.Contains(s.Remedies, remedy) {
			s.Remedies = append(s.Remedies, remedy)
		}
	}
	return s
}

func advise(format string, arguments ...any) cluster.Remedy {
	return cluster.Remedy{Advice: fmt.Sprintf(format, arguments...)}
}
