package audit

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Filter selects records. Empty fields select all.
type Filter struct {
	User   string
	Result string
	Search string // words that must all occur, in any case
	After  string // the Next of the previous page
	Limit  int
}

// Entry is a record with the present name of its tenant.
type Entry struct {
	Record
	TenantName string
}

// Page is a part of the matching records, newest first.
type Page struct {
	Entries []Entry
	Next    string // empty on the last page
	Total   int    // on all pages
}

// List returns the records of a tenant, or all for state.Operator. It includes those that this
// controller has not stored yet.
func (l *Log) List(scope string, filter Filter) (page Page) {
	queued := l.queued() // before the snapshot, so that no record is in neither
	r := l.store.Latest()
	words := strings.Fields(strings.ToLower(filter.Search))
	more := false
	keepNewest := func() {
		sorting.Sort(page.Entries, func(a, b Entry) int { return byID(b.Record, a.Record) })
		if filter.Limit > 0 && len(page.Entries) > filter.Limit {
			page.Entries, more = page.Entries[:filter.Limit], true
		}
	}
	add := func(record Record) {
		tenant, _ := state.Tenants.Get(r, record.Tenant)
		entry := Entry{record, tenant.Name}
		if tenant.ID != record.Tenant || !filter.matches(entry, words) {
			return
		}
		entry.Object = cmp.Or(sought(record.Objects, words), record.Object)
		if page.Total++; filter.After == "" || record.ID < filter.After {
			page.Entries = append(page.Entries, entry)
		}
		if filter.Limit > 0 && len(page.Entries) >= 4*filter.Limit {
			keepNewest()
		}
	}
	stored := state.Audit.All(r)
	if scope != state.Operator {
		stored = state.Audit.By(r, state.ByTenant, scope)
	}
	for record := range stored {
		add(record)
	}
	for _, record := range queued {
		if (scope == state.Operator || scope == record.Tenant) && !state.Audit.Has(r, record.ID) {
			add(record)
		}
	}
	if keepNewest(); more {
		page.Next = page.Entries[len(page.Entries)-1].ID
	}
	return page
}

func (f Filter) matches(e Entry, words []string) bool {
	if f.User != "" && f.User != e.User || f.Result != "" && f.Result != e.Result {
		return false
	}
	if len(words) == 0 {
		return true
	}
	text := strings.ToLower(strings.Join([]string{
		e.TenantName, e.User, string(e.By), e.Credential, e.Address, e.Forwarded,
		e.Operation, e.Object, strings.Join(e.Objects, " "), e.Options, string(e.Role), e.Result, e.Reason,
	}, " "))
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

// sought returns the name that a search is for: one that equals a word, or else contains one.
func sought(names, words []string) string {
	for _, match := range []func(name, word string) bool{strings.EqualFold, strings.Contains} {
		for _, name := range names {
			if slices.ContainsFunc(words, func(word string) bool { return match(strings.ToLower(name), word) }) {
				return name
			}
		}
	}
	return ""
}

func byID(a, b Record) int { return cmp.Compare(a.ID, b.ID) }
