package web

import (
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

// pageSize is the number of rows on one page of a list.
const pageSize = 100

// pager is the data of the template "pager".
type pager struct {
	First, Last, Total int
	Previous, Next     string // addresses
}

// offset is the number of rows before this page.
func (r *request) offset() int {
	offset, _ := strconv.Atoi(r.Value("offset")) // anything else is the first page
	return min(max(offset, 0), 1<<30)
}

// query is the search, the order and the page of a list.
func (r *request) query() client.Query {
	return client.Query{Search: r.text("search"), Sort: r.text("sort"), Offset: r.offset(), Limit: pageSize}
}

// pageOf returns the items that the query selects.
func pageOf[T any](r *request, noun nouns.Noun[T], all []T) ([]T, pager, error) {
	items, total, err := nouns.Select(r.Context(), r.Client, noun, all, r.query())
	if err != nil {
		return nil, pager{}, invalid("%v", err)
	}
	return items, r.pager(len(items), total), nil
}

// listCommand returns the command that prints the same rows as a page of a list.
func (r *request) listCommand(p pager, words ...string) string {
	query := r.query()
	words = append(words, flags("--search", query.Search, "--sort", query.Sort, "--offset", nonzero(query.Offset))...)
	if p.Total > pageSize {
		words = append(words, "--limit", strconv.Itoa(pageSize))
	}
	return r.command(append([]string{"list"}, words...)...)
}

func (r *request) pager(shown, total int) pager {
	offset := r.offset()
	p := pager{First: offset + 1, Last: offset + shown, Total: total}
	if offset > 0 {
		p.Previous = r.With("offset", nonzero(max(min(offset, total)-pageSize, 0)))
	}
	if p.Last < total {
		p.Next = r.With("offset", nonzero(p.Last))
	}
	return p
}

func nonzero(n int) string {
	if n == 0 {
		return ""
	}
	return strconv.Itoa(n)
}

// heading is the data of the template "sortable".
type heading struct{ Title, Address, Order string }

// SortBy returns the heading of a column that sorts the list. Lists are sorted by name by default.
func (r *request) SortBy(key, title string) heading {
	h, current := heading{Title: title}, r.text("sort")
	if current == "" {
		current = "name"
	}
	switch {
	case current == key:
		h.Order, key = "ascending", "-"+key
	case strings.TrimPrefix(current, "-") == key:
		h.Order = "descending"
	}
	h.Address = r.With("sort", key, "offset", "")
	return h
}
