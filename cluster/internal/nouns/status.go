package nouns

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// KindText is the kind of a status entry, as in a sentence.
func KindText(kind string) string {
	if kind == "external-ip" {
		return "external IP"
	}
	return kind
}

// SimilarText says how many further resources an entry stands for; it is empty if none.
func SimilarText(e api.StatusEntry) string {
	switch e.Similar {
	case 0:
		return ""
	case 1:
		return "and 1 more " + KindText(e.Kind)
	}
	return fmt.Sprintf("and %d more %s", e.Similar, cluster.Plural(KindText(e.Kind)))
}

// NextCommandOf returns an entry's next command, with program in place of its first word. In the
// status of the whole cluster, it also selects the entry's tenant.
func NextCommandOf(e api.StatusEntry, program string, wholeCluster bool) string {
	if wholeCluster && e.TenantName != "" {
		program += " --tenant " + terminal.Quote(e.TenantName)
	}
	return program + strings.TrimPrefix(e.Next.Command, "ciao")
}

// StatusColumns are the columns of `ciao status`. program begins each command.
func StatusColumns(program string, wholeCluster bool) []terminal.Column[api.StatusEntry] {
	titles := "severity, kind, name, cause, reason"
	if wholeCluster {
		titles = "severity, tenant, kind, name, cause, reason"
	}
	return terminal.Columns(titles, map[string]func(api.StatusEntry) string{
		"tenant": func(e api.StatusEntry) string { return e.TenantName },
		"name":   func(e api.StatusEntry) string { return strings.TrimSpace(e.Name + " " + SimilarText(e)) },
		"reason": func(e api.StatusEntry) string { // only the last column is never shortened
			return fmt.Sprintf("%s. %s: `%s`", strings.TrimSuffix(e.Text(), "."), e.Next.Advice, NextCommandOf(e, program, wholeCluster))
		},
	})
}

// reasonOr falls back to the concern, so that a list never shows a troubled resource without a
// reason.
func reasonOr(reason string, c *cluster.Concern) string { return cmp.Or(reason, c.Text()) }
