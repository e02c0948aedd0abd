package securitygroup

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// A user prevents the deletion of a group.
type user struct {
	title string // such as "service web"
	// passing marks a temporary use, which ends when a service's update or deletion completes.
	passing bool
}

// users yields the users of a group. Another group's rule counts, unless the two groups form a
// reference cycle and the other is otherwise unused: neither could be deleted first.
func users(r store.Reader, g cluster.SecurityGroup) iter.Seq[user] {
	return func(yield func(user) bool) {
		for u := range memberUsers(r, g) {
			if !yield(u) {
				return
			}
		}
		groups := groupsOf(r, g.Tenant)
		reached := reachedFrom(g.Name, groups)
		for _, name := range slices.Sorted(maps.Keys(groups)) {
			if name == g.Name || !slices.Contains(peersOf(groups[name]), g.Name) {
				continue
			}
			u := user{title: "a rule of security group " + name}
			if reached[name] {
				if isEmpty(memberUsers(r, groups[name])) {
					continue
				}
				u.passing = isEmpty(lasting(memberUsers(r, groups[name])))
			}
			if !yield(u) {
				return
			}
		}
	}
}

// memberUsers yields a group's members, and the services, jobs and workloads that may create
// members. It skips the instances of a service or job that it has already yielded.
func memberUsers(r store.Reader, g cluster.SecurityGroup) iter.Seq[user] {
	uses := func(spec cluster.WorkloadSpec) bool { return slices.Contains(spec.SecurityGroups, g.Name) }
	return func(yield func(user) bool) {
		named := map[string]bool{}
		for kind, owner := range state.RecipeUsers(r, g.Tenant, uses) {
			named[owner.ID] = true
			u := user{title: kind + " " + owner.Name}
			if s := state.Services.Peek(r, owner.ID); s != nil && !uses(s.Current.Spec) {
				u = user{title: "the revision that service " + s.Name + " may roll back to", passing: true}
			}
			if !yield(u) {
				return
			}
		}
		for i := range members(r, g) {
			if !named[i.Service] && !named[i.Job] && !yield(user{"instance " + i.Name, i.Service != "" || i.Desired == cluster.WantDeleted}) {
				return
			}
		}
		for w := range state.Workloads.By(r, state.ByTenant, g.Tenant) {
			if uses(w.Spec) && !yield(user{title: "workload " + w.Name}) {
				return
			}
		}
	}
}

// reachedFrom returns the groups that a group's rules refer to, transitively.
func reachedFrom(name string, groups map[string]cluster.SecurityGroup) map[string]bool {
	reached := map[string]bool{}
	for queue := []string{name}; len(queue) > 0; queue = queue[1:] {
		for _, peer := range peersOf(groups[queue[0]]) {
			if !reached[peer] {
				reached[peer], queue = true, append(queue, peer)
			}
		}
	}
	return reached
}

func lasting(all iter.Seq[user]) iter.Seq[user] {
	return func(yield func(user) bool) {
		for u := range all {
			if !u.passing && !yield(u) {
				return
			}
		}
	}
}

func isEmpty(all iter.Seq[user]) bool {
	for range all {
		return false
	}
	return true
}

func checkUnused(g cluster.SecurityGroup, all iter.Seq[user]) error {
	const shown = 5
	var titles []string
	count := 0
	for u := range all {
		if count++; count <= shown {
			titles = append(titles, u.title)
		}
	}
	if count == 0 {
		return nil
	}
	list := strings.Join(titles, ", ")
	if count > shown {
		list += fmt.Sprintf(" and %d more", count-shown)
	}
	return fmt.Errorf("security group %q: %w: it is used by %s; delete those first, or remove the group from them", g.Name, cluster.ErrConflict, list)
}
