package send

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/clip"
)

const maxTitle = 200 // bytes

// oneLine replaces line breaks and other control characters with spaces, and drops invisible ones,
// which could reorder the text.
func oneLine(text string) string {
	return strings.Join(strings.Fields(strings.Map(func(r rune) rune {
		switch {
		case unicode.Is(unicode.Cf, r):
			return -1
		case unicode.IsControl(r):
			return ' '
		}
		return r
	}, text)), " ")
}

// inert is oneLine for text that may come from users. It also breaks up URLs, which readers would
// turn into links, and the encoded words of headers.
func inert(text string) string {
	return strings.NewReplacer("://", "[:]//", "=?", "= ?").Replace(oneLine(text))
}

// title names the most important change.
func title(n cluster.Notification) string {
	var what string
	switch {
	case n.Test:
		what = "test of channel " + n.Channel
	case len(n.Appeared) > 0 && (n.Appeared[0].Severity == cluster.Error || len(n.Resolved) == 0):
		first := n.Appeared[0]
		what = fmt.Sprintf("%s: %s: %s", first.Severity, subject(n, first), first.Summary)
	case len(n.Resolved) > 0:
		what = "resolved: " + subject(n, n.Resolved[0])
	case len(n.Improved) > 0:
		what = "improved: " + subject(n, n.Improved[0])
	}
	line := clip.Bytes(inert(fmt.Sprintf("[%s] %s", strings.TrimSuffix(n.Cluster+"/"+n.TenantName, "/"), what)), maxTitle, "…")
	if more := len(n.Appeared) + len(n.Resolved) + len(n.Improved) + n.Omitted - 1; more > 0 {
		line += " (and " + count(more, "more change") + ")"
	}
	return line
}

// subject names the resource of a notice.
func subject(n cluster.Notification, e cluster.Notice) string {
	name := e.Kind
	if e.Name != "" && e.Name != e.Kind {
		name += " " + e.Name
	}
	if e.Similar > 0 {
		name += fmt.Sprintf(" and %d more", e.Similar)
	}
	if n.TenantName == "" && e.TenantName != "" {
		name += " of tenant " + e.TenantName
	}
	return name
}

// text returns the body of a message, with as many changes as fit into limit bytes. escape, which
// may be nil, is applied first.
func text(n cluster.Notification, limit int, escape func(string) string) string {
	var items []string
	describe := func(label string, e cluster.Notice) {
		command := e.Next.Command
		switch rest, _ := strings.CutPrefix(command, "ciao"); {
		case n.TenantName != "":
		case e.TenantName != "":
			command = "ciao --admin --tenant " + e.TenantName + rest
		default:
			command = "ciao --admin" + rest
		}
		items = append(items, inert(label+": "+subject(n, e)+": "+e.Text())+"\n  "+inert(e.Next.Advice+": "+command)+"\n")
	}
	for _, e := range n.Appeared {
		describe(strings.ToUpper(string(e.Severity)), e)
	}
	for _, e := range n.Resolved {
		items = append(items, inert("RESOLVED: "+subject(n, e))+"\n")
	}
	for _, e := range n.Improved {
		describe("IMPROVED", e)
	}
	if n.Test {
		return "This is a test. The channel gets a message when something needs attention, and when it no longer does.\n"
	}
	const footer = 200 // bytes
	var body strings.Builder
	omitted := n.Omitted
	for k, item := range items {
		if escape != nil {
			item = escape(item)
		}
		if k == 0 {
			item = clip.Bytes(item, limit-footer, "…\n")
		} else if body.Len()+len(item) > limit-footer {
			omitted += len(items) - k
			break
		}
		body.WriteString(item)
	}
	if omitted > 0 {
		fmt.Fprintf(&body, "… and %s.\n", count(omitted, "more change"))
	}
	status := "ciao status"
	if n.TenantName == "" {
		status += " --admin"
	}
	now := "nothing needed attention"
	if n.Errors+n.Warnings > 0 {
		now = fmt.Sprintf("%s had %s and %s", status, count(n.Errors, "error"), count(n.Warnings, "warning"))
	}
	fmt.Fprintf(&body, "\nAt %s, %s.\n", n.Time.UTC().Format("2006-01-02 15:04:05 UTC"), now)
	return body.String()
}

func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
