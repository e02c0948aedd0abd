package reconciler

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
)

// projects is what a subnet's CNCI must know to resolve aliases.
type projects struct {
	services  map[string]projectService  // by id
	instances map[string]projectInstance // by id
}

type projectService struct {
	project string
	address netip.Addr
	aliases []string
	awaits  cluster.Awaited
}

// projectInstance is an instance of a service or job, or one with DNS servers of its own.
type projectInstance struct {
	service string // id
	project string // of its job
	address netip.Addr
	ownDNS  bool
}

func (p *projects) clear() {
	p.services, p.instances = map[string]projectService{}, map[string]projectInstance{}
}

// observeAliases follows the row of one of the subnet's services.
func (n *network) observeAliases(s cluster.Service) {
	before := n.projects.services[s.ID]
	n.projects.services[s.ID] = projectService{s.Spec.Project, s.Address, s.Spec.Aliases, s.Awaits}
	if before.project != s.Spec.Project || !slices.Equal(before.aliases, s.Spec.Aliases) {
		n.touch()
	}
	if time.Now().Before(s.Awaits.Until) {
		n.wake()
	}
}

// observeProject follows the row of one of the subnet's instances. A job's instance stays in the
// project that it began in.
func (r *Reconciler) observeProject(n *network, i cluster.Instance) {
	ownDNS := len(i.Spec.DNS) > 0
	if _, known := n.projects.instances[i.ID]; known || i.Service == "" && i.Job == "" && !ownDNS {
		return
	}
	job, _ := state.Jobs.Get(r.store.Latest(), i.Job) // the zero value has no project
	n.projects.instances[i.ID] = projectInstance{i.Service, job.Spec.Project, state.IPv4Of(i.Addresses), ownDNS}
}

// aliases returns the aliases of a project's services, by service; empty if it has none.
func (p projects) aliases(project string) map[string][]string {
	aliases := map[string][]string{}
	for id, s := range p.services {
		if s.project == project && len(s.aliases) > 0 {
			aliases[id] = s.aliases
		}
	}
	return aliases
}

// projectOf is the project of an instance; empty if it has none.
func (p projects) projectOf(i projectInstance) string {
	if i.service != "" {
		return p.services[i.service].project
	}
	return i.project
}

// list returns the projects that have aliases, in a fixed order. Other instances with DNS servers
// of their own form a last project.
func (p projects) list() (list []payload.Project) {
	members := map[string]map[string]payload.ProjectMember{} // by project and service
	for id, s := range p.services {
		if len(s.aliases) == 0 {
			continue
		}
		if members[s.project] == nil {
			members[s.project] = map[string]payload.ProjectMember{}
		}
		members[s.project][id] = payload.ProjectMember{Address: s.address, Aliases: s.aliases}
	}
	var others []netip.Addr
	for _, i := range p.instances {
		if project := members[p.projectOf(i)]; project != nil {
			member := project[i.service]
			member.Instances = append(member.Instances, i.address)
			if i.ownDNS {
				member.OwnDNS = append(member.OwnDNS, i.address)
			}
			project[i.service] = member
		} else if i.ownDNS {
			others = append(others, i.address)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		var project payload.Project
		for _, id := range slices.Sorted(maps.Keys(members[name])) {
			slices.SortFunc(members[name][id].Instances, netip.Addr.Compare)
			slices.SortFunc(members[name][id].OwnDNS, netip.Addr.Compare)
			project.Members = append(project.Members, members[name][id])
		}
		list = append(list, project)
	}
	if len(others) > 0 {
		slices.SortFunc(others, netip.Addr.Compare)
		list = append(list, payload.Project{Members: []payload.ProjectMember{{Instances: others, OwnDNS: others}}})
	}
	return list
}

const agentLacksAliases = "its CNCI's version cannot resolve aliases; upgrade ciao on the network node"

// unresolved says why an instance that the CNCI serves would miss aliases if it started now; empty
// if it would not.
func (n *network) unresolved(id string, now time.Time) string {
	instance, found := n.projects.instances[id]
	if !found {
		return ""
	}
	if awaits := n.projects.services[instance.service].awaits; now.Before(awaits.Until) &&
		!slices.ContainsFunc(n.applied.body.Services, func(s payload.Service) bool { return s.Name == awaits.Service }) {
		return "service " + awaits.Service + " of its project does not exist yet"
	}
	project := n.projects.projectOf(instance)
	aliases := n.projects.aliases(project)
	if len(aliases) > 0 && !n.resolves {
		return agentLacksAliases
	}
	for service, names := range aliases {
		if !slices.Equal(n.applied.aliases(n.projects.services[service].address), names) {
			return "its CNCI has not yet applied the aliases of project " + project
		}
	}
	return ""
}

// aliases returns those that a configuration has for a virtual address.
func (w *wanted) aliases(address netip.Addr) []string {
	if w.aliasesAt == nil {
		w.aliasesAt = map[netip.Addr][]string{}
		for _, project := range w.body.Projects {
			for _, member := range project.Members {
				w.aliasesAt[member.Address] = member.Aliases
			}
		}
	}
	return w.aliasesAt[address]
}

// tendAwaits releases the instances whose awaited service has not come in time.
func (r *Reconciler) tendAwaits(n *network, now time.Time) {
	expired := false
	for id, s := range n.projects.services {
		switch {
		case now.Before(s.awaits.Until):
			r.deadlines.advance(subject{ofSubnet, n.subnet.ID}, s.awaits.Until)
		case s.awaits.Service != "":
			s.awaits, expired = cluster.Awaited{}, true
			n.projects.services[id] = s
		}
	}
	if expired {
		r.wakeScheduled(n)
	}
}

// aliasReport notes whether an agent resolves aliases, and warns the tenant once if it has to and
// cannot.
func (r *Reconciler) aliasReport(n *network, a *agent, resolves bool) {
	upgraded := resolves && !a.resolves
	a.resolves = resolves
	switch {
	case a.applied == nil || len(a.applied.body.Projects) == 0 || a.applied.body.Standby:
	case upgraded: // an older agent may have stored the configuration without its projects
		a.applied, a.warned = nil, false
		a.outdate()
	case !resolves && !a.warned:
		a.warned = true
		event := cluster.Event{
			Severity: cluster.Warning,
			Tenant:   n.subnet.Tenant,
			Reason:   "AliasesUnresolved",
			Message:  fmt.Sprintf("The aliases of services do not resolve in subnet %s: %s.", n.subnet.Prefix, agentLacksAliases),
		}
		r.edits = append(r.edits, edit{cost: 1, apply: func(tx store.Tx) (func(), error) { return nil, state.PutEvent(tx, event) }})
	}
}
