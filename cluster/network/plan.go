package network

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/internal/sorting"
)

// Plan computes the steps from current to wanted. Each step is possible when its turn comes, and at
// no time does a frame pass that wanted does not allow. So links are removed before their filter
// rules and added after them. Plan is a pure function; for equal images it returns nothing.
func Plan(current, wanted Image) []Step {
	current = current.Clone()
	var plan []Step
	add := func(steps ...Step) {
		current.Do(steps...)
		plan = append(plan, steps...)
	}
	add(planSettings(current, wanted)...)
	add(planRemovals(current, wanted)...)
	add(planTables(current, wanted)...)
	add(planLinks(current, wanted)...)
	add(planAddresses(current, wanted)...)
	add(planForwards(current, wanted)...)
	add(planUp(current, wanted)...)
	return plan
}

// planSettings only changes wanted settings. Others stay as they are.
func planSettings(current, wanted Image) (steps []Step) {
	for _, name := range slices.Sorted(maps.Keys(wanted.Settings)) {
		if value, known := current.Settings[name]; known && value != wanted.Settings[name] {
			steps = append(steps, Setting{name, wanted.Settings[name]})
		}
	}
	return steps
}

// planRemovals removes ports before their bridges, so that no frame meets half a subnet.
func planRemovals(current, wanted Image) (steps []Step) {
	links := sortedLinks(current.Links)
	slices.Reverse(links)
	for _, link := range links {
		if want, ok := wanted.Links[link.Name]; !ok && !link.Parked || ok && link.remake(want) {
			steps = append(steps, DelLink{link.Name})
		}
	}
	return steps
}

func planTables(current, wanted Image) []Step {
	var changes []TableChange
	for _, id := range sortedTables(current.Tables) {
		if _, ok := wanted.Tables[id]; !ok {
			changes = append(changes, TableChange{Table: Table{ID: id}, Remove: true})
		}
	}
	for _, id := range sortedTables(wanted.Tables) {
		have, ok := current.Tables[id]
		if change := changeTable(have, wanted.Tables[id]); !ok || change.Replace || !change.empty() {
			change.Replace = change.Replace || !ok
			changes = append(changes, change)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	return []Step{Filter{changes}}
}

// changeTable changes as little as it can. A new port must not rewrite the rules of all others.
// Replacing a table is the last resort: its old chains are empty and still hooked for a moment, so
// their policy drops packets.
func changeTable(have, want Table) TableChange {
	change := TableChange{Table: want}
	if !change.planChains(have.Chains) || !change.planSets(have.Sets) {
		return TableChange{Table: want, Replace: true}
	}
	return change
}

// planChains returns false if the table must be replaced.
func (c *TableChange) planChains(have []Chain) bool {
	old := make(map[string]Chain, len(have))
	for _, chain := range have {
		old[chain.Name] = chain
	}
	for _, want := range c.Table.Chains {
		chain, found := old[want.Name]
		delete(old, want.Name)
		if !found {
			c.AddChains = append(c.AddChains, want)
		} else if chain.Type != want.Type || chain.Hook != want.Hook || chain.Priority != want.Priority || chain.Policy != want.Policy {
			return false
		} else if !slices.Equal(chain.Rules, want.Rules) {
			c.Rewrite = append(c.Rewrite, want)
		}
	}
	c.DelChains = slices.Sorted(maps.Keys(old))
	return !slices.ContainsFunc(c.DelChains, anonymous)
}

// planSets returns false if the table must be replaced.
func (c *TableChange) planSets(have []Set) bool {
	old := make(map[string]Set, len(have))
	for _, set := range have {
		old[set.Name] = set
	}
	for _, want := range c.Table.Sets {
		set, found := old[want.Name]
		delete(old, want.Name)
		if !found {
			c.AddSets = append(c.AddSets, want)
		} else if set.Type != want.Type || set.Noted != want.Noted || set.Timeout != want.Timeout {
			return false
		}
		if add := missing(want.Elements, set.Elements, cmp.Compare[string]); len(add) > 0 {
			c.Add = append(c.Add, SetElements{want.Name, add})
		}
		if del := missing(set.Elements, want.Elements, cmp.Compare[string]); len(del) > 0 {
			c.Del = append(c.Del, SetElements{want.Name, del})
		}
	}
	c.DelSets = slices.Sorted(maps.Keys(old))
	return !slices.ContainsFunc(c.DelSets, anonymous)
}

// anonymous recognises the sets and chains that belong to a rule that somebody else has added. They
// cannot be deleted by name.
func anonymous(name string) bool { return strings.HasPrefix(name, "__") }

func planLinks(current, wanted Image) (steps []Step) {
	for _, want := range sortedLinks(wanted.Links) {
		have, ok := current.Links[want.Name]
		if !ok {
			steps = append(steps, AddLink{want})
			have = want
			have.Alias, have.Master, have.Up = "", "", false
		}
		set := func(attribute Attribute, value string) { steps = append(steps, SetLink{want.Name, attribute, value}) }
		if have.Alias != want.Alias {
			set(LinkAlias, want.Alias)
		}
		if have.MTU != want.MTU {
			set(LinkMTU, strconv.Itoa(want.MTU))
		}
		if want.MAC != "" && have.MAC != want.MAC {
			set(LinkMAC, want.MAC)
		}
		if have.Master != want.Master {
			set(LinkMaster, want.Master)
		}
	}
	return steps
}

// planUp comes last, because a link works as soon as it is up.
func planUp(current, wanted Image) (steps []Step) {
	for _, want := range sortedLinks(wanted.Links) {
		if want.Up && !current.Links[want.Name].Up {
			steps = append(steps, SetLink{want.Name, LinkState, "up"})
		}
	}
	return steps
}

func planAddresses(current, wanted Image) []Step {
	order := func(a, b Address) int {
		return cmp.Or(cmp.Compare(a.Link, b.Link), a.Prefix.Addr().Compare(b.Prefix.Addr()), cmp.Compare(a.Prefix.Bits(), b.Prefix.Bits()))
	}
	return planEntries(current.Addresses, wanted.Addresses, order,
		func(a Address) Step { return DelAddress{a} }, func(a Address) Step { return AddAddress{a} })
}

func planForwards(current, wanted Image) []Step {
	order := func(a, b Forward) int {
		return cmp.Or(cmp.Compare(a.Link, b.Link), cmp.Compare(a.MAC, b.MAC), a.To.Compare(b.To))
	}
	return planEntries(current.Forwards, wanted.Forwards, order,
		func(f Forward) Step { return DelForward{f} }, func(f Forward) Step { return AddForward{f} })
}

// planEntries removes entries first, because the kernel would keep the old forwarding entry of a
// MAC that has moved.
func planEntries[K comparable](current, wanted map[K]bool, order func(a, b K) int, del, add func(K) Step) (steps []Step) {
	for _, entry := range missing(current, wanted, order) {
		steps = append(steps, del(entry))
	}
	for _, entry := range missing(wanted, current, order) {
		steps = append(steps, add(entry))
	}
	return steps
}

// sortedLinks puts bridges first, then VXLAN devices, then ports; of one kind by name.
func sortedLinks(links map[string]Link) []Link {
	rank := map[LinkKind]int{LinkBridge: 1, LinkVXLAN: 2, LinkVeth: 3, LinkTap: 3}
	return sorting.Sorted(maps.Values(links), func(a, b Link) int {
		return cmp.Or(cmp.Compare(rank[a.Kind], rank[b.Kind]), cmp.Compare(a.Name, b.Name))
	})
}

func sortedTables(tables map[TableID]Table) []TableID {
	return sorting.Sorted(maps.Keys(tables), func(a, b TableID) int {
		return cmp.Or(cmp.Compare(a.Family, b.Family), cmp.Compare(a.Name, b.Name))
	})
}

// missing returns what want has and have does not, in order.
func missing[K comparable](want, have map[K]bool, order func(a, b K) int) []K {
	var rest []K
	for key := range want {
		if !have[key] {
			rest = append(rest, key)
		}
	}
	sorting.Sort(rest, order)
	return rest
}
