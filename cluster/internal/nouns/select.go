package nouns

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Columns that a search treats specially. Times change by themselves, and a short word such as
// "db" occurs in random identifiers by chance.
var (
	timeColumns   = []string{"age", "created", "expires", "seen", "valid for"}
	opaqueColumns = []string{"fingerprint", "id", "serial"}
)

// identifyingColumns are searched even if only an item's details show them.
var identifyingColumns = []string{"id", "image", "address", "external ips"}

// minOpaqueWord is the length from which a word is also looked for in identifiers.
const minOpaqueWord = 6

// Select is [Any.Select] for typed items.
func Select[T any](ctx context.Context, c *client.Client, n Noun[T], items []T, q client.Query) (page []T, total int, err error) {
	selected, total, err := Erase(n).Select(ctx, c, Items(items), q)
	for _, item := range selected {
		page = append(page, item.(T))
	}
	return page, total, err
}

// Select searches and sorts items, and returns the requested page and the number of matches. It
// reorders items. Ids count as the names that people see; c is asked for those if q needs them.
func (n *Any) Select(ctx context.Context, c *client.Client, items []any, q client.Query) (page []any, total int, err error) {
	title, descending, err := n.SortColumn(q.Sort)
	if err != nil {
		return nil, 0, err
	}
	order := n.Order
	if order == nil {
		order = ByName(n.Name)
	}
	sorting.SortStable(items, order)
	if words := strings.Fields(strings.ToLower(q.Search)); len(words) > 0 {
		items = n.search(ctx, c, items, words)
	}
	if title != "" {
		items = n.sorted(ctx, c, items, title, descending)
	}
	page = items[min(max(q.Offset, 0), len(items)):]
	if q.Limit > 0 {
		page = page[:min(q.Limit, len(page))]
	}
	return page, len(items), nil
}

// SortColumn parses the Sort of a query: a column's title, in which hyphens or underscores may
// stand for spaces, after a minus for descending order.
func (n *Any) SortColumn(sort string) (title string, descending bool, err error) {
	title, descending = strings.CutPrefix(strings.ToLower(sort), "-")
	title = strings.NewReplacer("-", " ", "_", " ").Replace(title)
	if title == "name" && !n.Has(title) { // such as an external IP's address
		title, _, _ = strings.Cut(n.Columns, ", ")
	}
	if sort == "" || n.Has(title) {
		return title, descending, nil
	}
	titles := strings.ReplaceAll(strings.ReplaceAll(n.Columns, " ", "-"), ",-", ", ")
	return "", false, fmt.Errorf("%s cannot be sorted by %q; use one of %s", n.Plural, sort, titles)
}

// Has reports whether the noun has a column, in lists or in details.
func (n *Any) Has(title string) bool {
	return slices.Contains(strings.Split(n.Columns+", "+cmp.Or(n.Details, n.Columns), ", "), title)
}

// search returns the items in whose name or columns every word occurs.
func (n *Any) search(ctx context.Context, c *client.Client, items []any, words []string) []any {
	columns := n.ListColumns()
	for _, title := range identifyingColumns {
		if n.Has(title) && !slices.Contains(strings.Split(n.Columns, ", "), title) {
			columns = append(columns, n.ColumnsNamed(title)...)
		}
	}
	if n.Has("tenant") && slices.ContainsFunc(items, n.otherTenant()) {
		columns = append(columns, n.ColumnsNamed("tenant")...)
	}
	columns = slices.DeleteFunc(columns, func(c terminal.Column[any]) bool { return slices.Contains(timeColumns, c.Title) })
	rows := Cells(items, columns)
	names := NamesIn(ctx, c, columns, rows)
	var found []any
	for i, item := range items {
		plain, opaque := n.Name(item), ""
		for j, cell := range rows[i] {
			switch title := columns[j].Title; {
			case slices.Contains(opaqueColumns, title):
				opaque += "\n" + cell
			case Refers(title):
				plain, opaque = plain+"\n"+names.Replace(cell), opaque+"\n"+cell
			default:
				plain += "\n" + cell
			}
		}
		plain, opaque = strings.ToLower(plain), strings.ToLower(opaque)
		missing := func(word string) bool {
			return !strings.Contains(plain, word) && (len(word) < minOpaqueWord || !strings.Contains(opaque, word))
		}
		if !slices.ContainsFunc(words, missing) {
			found = append(found, item)
		}
	}
	return found
}

// otherTenant returns a test that is true once it has seen items of two tenants.
func (n *Any) otherTenant() func(any) bool {
	tenant, first := n.ColumnsNamed("tenant")[0].Value, ""
	return func(item any) bool {
		first = cmp.Or(first, tenant(item))
		return tenant(item) != first && tenant(item) != ""
	}
}

// sorted sorts by one column. Items with equal values keep their order.
func (n *Any) sorted(ctx context.Context, c *client.Client, items []any, title string, descending bool) []any {
	type keyed struct {
		item    any
		number  int64
		address netip.Addr
		amount  float64
		text    string
	}
	columns := n.ColumnsNamed(title)
	rows := Cells(items, columns)
	names := NamesIn(ctx, c, columns, rows)
	exact := n.exactKey(title)
	keys := make([]keyed, len(items))
	for i, item := range items {
		keys[i].item = item
		if exact != nil {
			keys[i].number = exact(item)
			continue
		}
		text := strings.ToLower(names.Replace(rows[i][0]))
		if title == "name" {
			keys[i].text = n.Name(item)
			continue
		}
		first := text[:strings.IndexAny(text+" ", " ,/")] // of "0.5/8", "64 MiB" or several addresses
		keys[i].text = text
		keys[i].address, _ = netip.ParseAddr(first)
		if strings.Trim(first, "0123456789.") == "" {
			keys[i].amount, _ = strconv.ParseFloat(first, 64)
		}
	}
	sorting.SortStable(keys, func(a, b keyed) int {
		if descending {
			a, b = b, a
		}
		return cmp.Or(cmp.Compare(a.number, b.number), a.address.Compare(b.address), cmp.Compare(a.amount, b.amount), compareNames(a.text, b.text))
	})
	for i, key := range keys {
		items[i] = key.item
	}
	return items
}

// exactKey returns the number by which a column is sorted, or nil if its text is exact enough.
func (n *Any) exactKey(title string) func(any) int64 {
	if key := n.Keys[title]; key != nil {
		return key
	}
	at := n.Time(title)
	switch {
	case at == nil:
		return nil
	case title == "age" || title == "seen": // the later the time, the smaller the age
		return func(item any) int64 { return -at(item).UnixMicro() }
	}
	return func(item any) int64 { return at(item).UnixMicro() }
}

// Time returns the time that a column shows or is computed from, or nil for other columns.
func (n *Any) Time(title string) func(any) time.Time {
	name := cmp.Or(map[string]string{"age": "created", "valid for": "expires"}[title], strings.ReplaceAll(title, " ", "_"))
	for _, field := range reflect.VisibleFields(n.item) {
		if own, _, _ := strings.Cut(field.Tag.Get("json"), ","); own == name && field.Type == reflect.TypeFor[time.Time]() {
			return func(item any) time.Time {
				return reflect.ValueOf(item).FieldByIndex(field.Index).Interface().(time.Time)
			}
		}
	}
	return nil
}

// Cells returns the text of each column for each item.
func Cells(items []any, columns []terminal.Column[any]) [][]string {
	rows := make([][]string, len(items))
	for i, item := range items {
		rows[i] = make([]string, len(columns))
		for j, column := range columns {
			rows[i][j] = column.Value(item)
		}
	}
	return rows
}
