package web

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// nounList is the data of nouns.html.
type nounList struct {
	Word     string // plural, as in a sentence
	Tabs     []link
	Headings []heading
	Rows     []nounRow
	Pager    pager
	Buttons  bool // rows have them
	Empty    bool // there are none, whatever the search

	About  string
	Create *link
	Denied bool // the caller's role cannot create one
}

// maxCell is how many characters of a value a list shows. The detail page has all.
const maxCell = 100

type nounRow struct {
	ID, Name, Path, Reason string
	Cells                  []cell // after the name
	Buttons                []button
	Attention              *cluster.Concern
}

func (n *nounPages) list(r *request) (page, error) {
	all, err := n.List(r.Client, r.Context())
	if err != nil {
		return page{}, err
	}
	items, total, err := n.Select(r.Context(), r.Client, all, r.query())
	if err != nil {
		return page{}, invalid("%v", err)
	}
	pager := r.pager(len(items), total)
	columns := n.listColumns(r)
	data := nounList{
		Word:  n.plural(),
		Rows:  n.rows(r, items, columns[1:], n.ambiguous(all)),
		Pager: pager,
		Empty: len(all) == 0,
		About: n.about,
	}
	for i, column := range columns {
		key := strings.ReplaceAll(column.Title, " ", "-")
		if i == 0 {
			key = "name" // which SortBy marks as the default
		}
		data.Headings = append(data.Headings, r.SortBy(key, label(column.Title)))
	}
	if r.text("sort") == "" && !slices.IsSortedFunc(items, nouns.ByName(n.Name)) { // the noun has an order of its own
		data.Headings[0].Order, data.Headings[0].Address = "", r.With("sort", "name", "offset", "")
	}
	for _, tab := range n.tabs {
		data.Tabs = append(data.Tabs, link{Title: capitalized(strings.ReplaceAll(tab, "-", " ")), Path: r.Path(tab), Current: tab == n.Plural})
	}
	data.Buttons = slices.ContainsFunc(data.Rows, func(row nounRow) bool { return len(row.Buttons) > 0 })
	n.offerCreation(r, &data)
	command := r.listCommand(pager, n.Plural)
	if data.Empty && data.Create != nil && n.example != nil {
		command = r.command(n.example...)
	}
	return page{
		template: "nouns.html",
		Title:    n.title(),
		Section:  n.Plural,
		Command:  command,
		Data:     data,
		watch:    n.watched(),
		every:    n.pause(items...),
	}, nil
}

func (n *nounPages) offerCreation(r *request, data *nounList) {
	if n.create == "" || r.Tenant.ID == "" && !n.clusterOnly && !n.clusterToo {
		return
	}
	if data.Denied = !r.May(n.createOperation()); data.Denied {
		return
	}
	data.Create = &link{Title: n.create, Path: r.Path("new", n.Singular())}
}

// listColumns starts with the name. The reason gets a line of its own, and the tenant a column only
// where there are several.
func (n *nounPages) listColumns(r *request) []terminal.Column[any] {
	titles := strings.Split(cmp.Or(n.columns, n.Columns), ", ")
	rest := slices.DeleteFunc(titles[1:], func(title string) bool { return title == "id" || title == "reason" || title == "tenant" })
	titles = titles[:1+len(rest)]
	if r.Tenant.ID == "" && n.Has("tenant") {
		titles = append(titles, "tenant")
	}
	return n.ColumnsNamed(strings.Join(titles, ", "))
}

// ambiguous returns the names that several items have.
func (n *nounPages) ambiguous(items []any) map[string]bool {
	several := make(map[string]bool, len(items))
	for _, item := range items {
		_, several[n.Name(item)] = several[n.Name(item)]
	}
	return several
}

func (n *nounPages) rows(r *request, items []any, columns []terminal.Column[any], ambiguous map[string]bool) []nounRow {
	id, tenant := n.field("id"), n.field("tenant")
	cells, names := n.cells(r, items, columns)
	reason := n.field("reason")
	rows := make([]nounRow, len(items))
	for i, item := range items {
		for j, c := range cells[i] {
			cells[i][j].Text = clip.Runes(c.Text, maxCell)
		}
		name := n.Name(item)
		row := nounRow{ID: cmp.Or(id(item), name), Name: name, Reason: names.Replace(reason(item)), Cells: cells[i], Attention: n.attention(item)}
		if row.Reason == "" && n.hooks.progress != nil {
			row.Reason = nouns.ProgressText(n.hooks.progress(item))
		}
		if n.derived { // its name is unique only within its tenant
			row.ID = tenant(item) + "-" + name
		}
		switch owner := names[tenant(item)]; {
		case r.Tenant.ID == "" && owner != "" && !n.clusterOnly:
			row.Path = pathIn(owner, n.Plural, n.ref(item))
		case n.byID, ambiguous[name] && (r.Tenant.ID == "" || tenant(item) != r.Tenant.ID):
			row.Path = r.Path(n.Plural, row.ID)
		default:
			row.Path = r.Path(n.Plural, name)
		}
		if r.Tenant.ID != "" || n.clusterOnly || n.clusterToo {
			if row.Buttons = n.ownButtons(r, item); n.deleteInRow {
				row.Buttons = append(row.Buttons, n.deleteButton(r, item)...)
			}
		}
		rows[i] = row
	}
	return rows
}
