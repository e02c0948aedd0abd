package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/sorting"
)

const (
	maxChosen   = 10_000 // instances in one action
	maxParallel = 8      // requests of one action
	maxNamed    = 100    // on a confirmation
)

// instanceVerb is what a button does with the chosen instances.
type instanceVerb struct {
	title, operation string
	result           string // follows "is" or "are"
	warning          string // on the confirmation
	do               func(ctx context.Context, c *client.Client, ids []string) ([]api.Instance, error)
}

var instanceVerbs = map[string]instanceVerb{
	"start":   {"Start", "start-instance", "starting", "Those that are not running are started.", forEach((*client.Client).StartInstanceWithData)},
	"stop":    {"Stop", "stop-instance", "stopping", "They keep their names, addresses and disks.", forEach((*client.Client).StopInstance)},
	"restart": {"Restart", "stop-instance", "starting again", "Each is stopped, and then started again.", restart},
	"delete":  {"Delete", "delete-instance", "being deleted", "Logs and all files outside volumes are deleted too.", deleteInstances},
}

// changeInstances starts, stops, restarts or deletes the ticked instances, or all that match the
// list's filter. It asks first before a deletion, and before it touches rows that were not visible.
func changeInstances(r *request) (outcome, error) {
	verb, known := instanceVerbs[r.Value("do")]
	if !known {
		return outcome{}, invalid("choose start, stop, restart or delete")
	}
	if err := r.need(verb.operation); err != nil {
		return outcome{}, err
	}
	ids := strings.Fields(strings.Join(r.PostForm["id"], " "))
	slices.Sort(ids)
	ids = slices.Compact(ids)
	all, deleting := r.PostForm.Has("all"), r.Value("do") == "delete"
	switch {
	case len(ids) > maxChosen:
		return outcome{}, invalid("at most %s instances can be changed at once; narrow the list", number(maxChosen))
	case len(ids) == 0 && !all:
		return outcome{to: r.Back(r.Path("instances")), notice: "No instance was selected."}, nil
	case all || deleting && !r.confirmed():
		return confirmInstances(r, verb, ids, all)
	}
	changed, err := verb.do(r.Context(), r.Client, ids)
	if err != nil {
		if len(ids) > 1 {
			problem := *r.problemOf(err)
			problem.Detail = fmt.Sprintf("%s of %s are %s; the others are not, for example: %s", number(len(changed)), count(len(ids), "instance"), verb.result, problem.Detail)
			err = &problem
		}
		return outcome{}, err
	}
	result := outcome{to: r.Back(r.Path("instances")), notice: count(len(changed), "instance") + " are " + verb.result + "."}
	switch {
	case len(changed) == 1:
		result.notice = changed[0].Name + " is " + verb.result + "."
	case len(changed) == 0 && len(ids) == 1:
		result.notice = "The instance had already been deleted."
	case len(changed) == 0:
		result.notice = "The instances had already been deleted."
	}
	if gone := len(ids) - len(changed); gone > 0 && len(changed) > 0 {
		result.notice += " " + count(gone, "other") + " had already been deleted."
	}
	if deleting && strings.HasPrefix(result.to, r.Path("instances")+"/") { // its own page is about to go
		result.to = r.Path("instances")
	}
	return result, nil
}

// confirmInstances resolves the selection to ids, so that the answer cannot affect instances that
// are created in the meantime.
func confirmInstances(r *request, verb instanceVerb, ids []string, all bool) (outcome, error) {
	var chosen []api.Instance
	var err error
	if all {
		filter, query := r.instanceFilter()
		query.Offset, query.Limit = 0, maxChosen
		found, failed := r.Client.SearchInstances(r.Context(), filter, query)
		if chosen, err = found.Items, failed; found.Total > maxChosen {
			err = invalid("%s match, and at most %s can be changed at once; narrow the list", count(found.Total, "instance"), number(maxChosen))
		}
	} else {
		chosen, err = forEach((*client.Client).Instance)(r.Context(), r.Client, ids)
	}
	if err != nil && !errors.Is(err, cluster.ErrNotFound) {
		return outcome{}, err
	}
	back := r.Back(r.Path("instances"))
	if len(chosen) == 0 {
		return outcome{to: r.Path("instances"), notice: "The selected instances no longer exist."}, nil
	}
	c := confirmation{Title: verb.title + " " + count(len(chosen), "instance") + "?", Text: verb.warning, Button: verb.title, Cancel: back}
	if r.Tenant.ID != "" {
		c.Text = "In tenant " + r.Tenant.Name + ". " + c.Text
	}
	if r.Value("do") == "delete" {
		if c.dataFate, err = r.dataOfDeletion(chosen); err != nil {
			return outcome{}, err
		}
	}
	words := []string{r.Value("do"), "instance"}
	for _, row := range r.instanceRows(chosen[:min(len(chosen), maxNamed)]) {
		if r.Tenant.ID == "" {
			c.Items, words = append(c.Items, row.TenantName+"/"+row.Name), append(words, row.ID)
		} else {
			c.Items, words = append(c.Items, row.Name), append(words, row.Name)
		}
	}
	switch {
	case len(chosen) > maxNamed:
		c.Items = append(c.Items, "and "+number(len(chosen)-maxNamed)+" more")
	case len(chosen) == 1:
		c.Title, c.Items = verb.title+" "+c.Items[0]+"?", nil
		fallthrough
	default:
		c.Command = r.command(words...)
	}
	// One field for all ids: net/url limits the number of fields.
	r.PostForm = url.Values{"do": {r.Value("do")}, "back": {back}, "id": {strings.Join(mapped(chosen, instanceID), " ")}}
	return r.confirm(c)
}

func instanceID(i api.Instance) string { return i.ID }

// forEach applies a call to several instances. It returns those for which it succeeded, in order,
// and one of the errors.
func forEach(call func(*client.Client, context.Context, string) (api.Instance, error)) func(context.Context, *client.Client, []string) ([]api.Instance, error) {
	return func(ctx context.Context, c *client.Client, ids []string) ([]api.Instance, error) {
		var group errgroup.Group
		group.SetLimit(maxParallel)
		var mu sync.Mutex
		var done []api.Instance
		for _, id := range ids {
			group.Go(func() error {
				instance, err := call(c, ctx, id)
				if err == nil {
					mu.Lock()
					defer mu.Unlock()
					done = append(done, instance)
				}
				return err
			})
		}
		err := group.Wait()
		sorting.Sort(done, func(a, b api.Instance) int {
			return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Name, b.Name))
		})
		return done, err
	}
}

// deleteInstances leaves out those that are already gone.
func deleteInstances(ctx context.Context, c *client.Client, ids []string) ([]api.Instance, error) {
	deleted, err := forEach(func(c *client.Client, ctx context.Context, id string) (api.Instance, error) {
		instance, err := c.DeleteInstance(ctx, id)
		if errors.Is(err, cluster.ErrNotFound) {
			return api.Instance{}, nil
		}
		return instance, err
	})(ctx, c, ids)
	return slices.DeleteFunc(deleted, func(i api.Instance) bool { return i.ID == "" }), err
}

// restart starts each instance again as soon as it has stopped, so that one on a missing node does
// not keep the others down.
func restart(ctx context.Context, c *client.Client, ids []string) ([]api.Instance, error) {
	return forEach(func(c *client.Client, ctx context.Context, id string) (api.Instance, error) {
		if deadline, _ := ctx.Deadline(); time.Until(deadline) < actionTimeout/2 { // it might be left stopped
			return api.Instance{}, fmt.Errorf("%w: there was no time left for it; restart fewer instances at once", cluster.ErrTimeout)
		}
		stopping, err := c.StopInstance(ctx, id)
		if err == nil {
			_, err = c.Wait(ctx, []api.Instance{stopping}, client.Inactive, nil)
		}
		if err != nil {
			return stopping, err
		}
		return c.StartInstanceWithData(ctx, id)
	})(ctx, c, ids)
}
