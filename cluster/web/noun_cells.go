package web

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// cell is one value of a list or a detail page, for the template "cell".
type cell struct {
	Label, Text string
	Path        string    // of the thing that it names
	Time        time.Time // if it is one
	State, Code bool
	External    bool // Path leaves the site
}

// Class keeps short values on one line in a table, and lets long ones wrap.
func (c cell) Class() string {
	switch {
	case c.Code && len(c.Text) <= 32:
		return "mono"
	case c.Code:
		return "mono long"
	case c.Label == "Age" || c.Label == "Seen":
		return "short"
	case len(c.Text) <= 20:
		return "whole"
	}
	return ""
}

// Parts splits a list of ports, so that a table wraps it between them.
func (c cell) Parts() []string { return strings.SplitAfter(c.Text, ",") }

// Labelled reports whether the value needs its label on a phone, where tables have no headings.
func (c cell) Labelled() bool {
	return !slices.Contains([]string{"Description", "Fingerprint", "Format", "Image", "Kind", "Memory", "Size", "Visibility"}, c.Label)
}

// stateColumns are shown as badges.
var stateColumns = []string{"phase", "state", "status"}

// codeColumns hold values that people copy.
var codeColumns = []string{"addresses", "command", "digest", "directory", "entrypoint", "fingerprint", "id", "internal", "key", "ports", "target"}

// agoColumns are times that are shown as ages, or as "never".
var agoColumns = []string{"backed up", "seen", "succeeded", "verified"}

// labels are the titles of columns that are not simply capitalized.
var labels = map[string]string{
	"differing": "Differing settings",
	"id":        "ID",
	"internal":  "Internal address",
	"ipv4 only": "IPv4 only",
	"pids":      "Process limit",
	"pull":      "Pull policy",
	"succeeded": "Last complete run",
	"url":       "URL",
	"vcpus":     "vCPUs",
}

func label(title string) string { return cmp.Or(labels[title], capitalized(title)) }

// cells returns the cells of items, and the names of all ids in them, in their tenants and in their
// reasons. It makes at most one request.
func (n *nounPages) cells(r *request, items []any, columns []terminal.Column[any]) ([][]cell, nouns.Names) {
	read := append(slices.Clip(columns), terminal.Column[any]{Title: "reason", Value: n.field("reason")})
	tenant := n.field("tenant")
	if r.Tenant.ID == "" {
		read = append(read, terminal.Column[any]{Title: "tenant", Value: tenant})
	}
	texts := nouns.Cells(items, read)
	names := nouns.NamesIn(r.Context(), r.Client, read, texts)
	times := mapped(columns, func(c terminal.Column[any]) func(any) time.Time { return n.Time(c.Title) })
	cells := make([][]cell, len(items))
	for i, item := range items {
		owner := cmp.Or(r.Tenant.Name, names[tenant(item)])
		for j, column := range columns {
			title, text := column.Title, texts[i][j]
			c := cell{Label: label(title), Text: text, State: slices.Contains(stateColumns, title), Code: slices.Contains(codeColumns, title)}
			switch {
			case text == "" && !slices.Contains(agoColumns, title):
			case times[j] != nil:
				c.showTime(title, times[j](item))
			case nouns.Refers(title) || title == "pool" || title == "move" || title == "project" && slices.Contains(projectParts, n.Plural):
				c.Text = names.Replace(text)
				c.Path = r.pathOf(owner, title, text, c.Text)
			case title == "url":
				c.Path, c.External = text, true
			case title == "memory" || title == "disk":
				if exact, err := strconv.ParseInt(strings.TrimSuffix(text, " MiB"), 10, 64); err == nil {
					c.Text = mib(exact)
				}
			case text == "true":
				c.Text = "yes"
			}
			cells[i] = append(cells[i], c)
		}
	}
	return cells, names
}

// showTime avoids seconds in ages, which would change a live row all the time.
func (c *cell) showTime(title string, t time.Time) {
	switch {
	case title == "age":
		c.Text = span(time.Since(t))
	case slices.Contains(agoColumns, title):
		c.Text = ago(t)
	case title != "valid for":
		c.Time = t
	case time.Until(t) > 0:
		c.Text = until(t)
	}
}

// pathOf returns the page of the thing that a column names, if the caller has one. value is the id
// or name as the API returns it.
func (r *request) pathOf(tenant, title, value, name string) string {
	switch {
	case title == "instance" && strings.Contains(value, ", "): // the sharers of a volume
	case (title == "instance" || title == "service" || title == "project" || title == "move") && tenant != "":
		return pathIn(tenant, title+"s", name)
	case title == "copy of" && tenant != "" && cluster.ValidID(value) && name != value:
		return pathIn(tenant, "volumes", name)
	case title == "tenant" && cluster.ValidID(value) && name != value:
		return pathIn(name)
	case (title == "node" || title == "pool") && r.Caller.Operator:
		return pathIn("", title+"s", name)
	case (title == "from node" || title == "to node") && r.Caller.Operator && name != value: // it may have left
		return pathIn("", "nodes", value)
	}
	return ""
}
