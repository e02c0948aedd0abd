package search

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// minIDWord is the length from which a word is looked for in ids. A short word such as "db" occurs
// by chance in a tenth of all UUIDs. For the same reason only a word with a colon is looked for in
// IPv6 addresses.
const minIDWord = 6

// word is one word of a search, with its matches in the other tables.
type word struct {
	text      string
	ipv6      bool
	workloads map[string]bool // ids of the workloads whose name contains it
	external  map[string]bool // ids of the instances whose external IP contains it
}

// parseSearch splits a search into words, and looks each up in workloads and external IPs.
func parseSearch(r store.Reader, scope, search string) (words []word) {
	for _, text := range slices.Compact(slices.Sorted(strings.FieldsSeq(strings.ToLower(search)))) {
		words = append(words, word{text, strings.Contains(text, ":"), map[string]bool{}, map[string]bool{}})
	}
	if len(words) == 0 {
		return nil
	}
	for workload := range state.Workloads.List(r, scope) {
		for _, w := range words {
			if strings.Contains(workload.Name, w.text) {
				w.workloads[workload.ID] = true
			}
		}
	}
	for ip := range scoped(r, external, scope) {
		for _, w := range words {
			if (w.ipv6 || ip.address.Is4()) && strings.Contains(ip.text, w.text) {
				w.external[ip.instance] = true
			}
		}
	}
	return words
}

func (w *word) matches(e *entry) bool {
	return strings.Contains(e.text, w.text) ||
		len(w.text) >= minIDWord && strings.Contains(e.id, w.text) ||
		w.ipv6 && strings.Contains(e.ipv6, w.text) ||
		w.workloads[e.workload.Value()] || w.external[e.id]
}
