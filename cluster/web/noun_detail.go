package web

import (
	"cmp"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// nounDetail is the data of noun.html, and of the templates that replace it.
type nounDetail struct {
	Item          any
	State, Reason string
	Attention     *cluster.Concern
	Progress      cluster.CopyProgress
	Facts         []cell
	Buttons       []button
	More          any
}

func (n *nounPages) detail(r *request) (page, error) {
	item, err := n.get(r)
	if err != nil {
		return page{}, err
	}
	columns := slices.DeleteFunc(n.DetailColumns(), func(c terminal.Column[any]) bool {
		return slices.Contains(slices.Concat([]string{"name", "reason", "progress", "age", "tenant"}, stateColumns, n.omit), c.Title)
	})
	if i := slices.IndexFunc(columns, func(c terminal.Column[any]) bool { return c.Title == "id" }); i >= 0 {
		columns = slices.Concat(columns[:i], columns[i+1:], columns[i:i+1])
	}
	cells, names := n.cells(r, []any{item}, columns)
	if owner := names[n.field("tenant")(item)]; owner != "" && r.Tenant.ID == "" && !n.clusterOnly {
		return page{redirect: pathIn(owner, n.Plural, n.ref(item))}, nil // where its forms are
	}
	data := nounDetail{
		Item:    item,
		State:   n.state()(item),
		Reason:  names.Replace(n.field("reason")(item)),
		Facts:   slices.DeleteFunc(cells[0], func(c cell) bool { return slices.Contains([]string{"", "false", "0 MiB"}, c.Text) }),
		Buttons: n.buttonsFor(r, item),
	}
	data.Attention = n.attention(item)
	if n.hooks.progress != nil {
		data.Progress = n.hooks.progress(item)
	}
	if n.hooks.more != nil {
		if data.More, err = n.hooks.more(r, item); err != nil {
			return page{}, err
		}
	}
	return page{
		template: cmp.Or(n.template, "noun.html"),
		Title:    n.prefix + n.Name(item),
		Crumbs:   n.crumbs(r),
		Command:  r.command("show", n.Singular(), n.ref(item)),
		Assets:   n.assets,
		Data:     data,
		watch:    n.watched(),
		every:    n.pause(item),
	}, nil
}

// pause returns how often a page is drawn without a change. The watch does not report the progress
// of uploads.
func (n *nounPages) pause(items ...any) time.Duration {
	if slices.Contains(mapped(items, n.field("state")), string(cluster.ImageUploading)) {
		return 3 * time.Second
	}
	return 0
}

// ownButtons returns the noun's buttons that the caller may use.
func (n *nounPages) ownButtons(r *request, item any) []button {
	if n.hooks.buttons == nil {
		return nil
	}
	return slices.DeleteFunc(n.hooks.buttons(r, item), func(b button) bool { return !r.May(b.operation) })
}

func (n *nounPages) buttonsFor(r *request, item any) []button {
	buttons := n.ownButtons(r, item)
	return append(buttons, n.deleteButton(r, item)...)
}

// deleteButton returns the button that deletes an item, if the caller may.
func (n *nounPages) deleteButton(r *request, item any) []button {
	if n.Remove == nil || n.hooks.fixed != nil && n.hooks.fixed(item) || !n.may(r, "delete-"+n.Singular(), item) {
		return nil
	}
	return []button{{Label: cmp.Or(n.deleteVerb, "Delete") + "…", Path: r.Path(n.Plural, n.id(item), "delete"), Post: true, Class: "danger"}}
}
