package web

import (
	"fmt"
	"html/template"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web/internal/screen"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// functions are those that every template can call, besides asset and icon.
var functions = template.FuncMap{
	"ago":      ago,
	"bytes":    func(n int64) string { return mib((n + 1<<20 - 1) >> 20) },
	"clock":    clock,
	"count":    count,
	"has":      slices.Contains[[]string],
	"list":     func(items ...any) []any { return items },
	"lines":    screen.PlainLines,
	"mib":      mib,
	"number":   number,
	"portURL":  portURL,
	"progress": nouns.ProgressText,
	"prose":    prose,
	"sizeText": sizeText,
	"span":     span,
	"state":    state,
	"toneOf":   toneOf,
	"verdict":  verdict,
	"text":     terminal.Text,
	"pathIn":   pathIn,
	"since":    func(t time.Time) string { return span(time.Since(t)) },
	"until":    until,
	"decimal":  decimal,
	"script":   func(name string) bool { return strings.HasSuffix(name, ".js") },
	"tone":     func(state any) string { return tone(fmt.Sprint(state)) },

	"moveProgress": nouns.MoveProgress,
}

// tones sorts the states of all nouns into five signs with their colours. The default is idle.
var tones = map[string][]string{
	"good": {"ok", "succeeded", "active", "ready", "attached", "mapped", "available", "serving", "up", "leading", "done"},
	"busy": {"running", "pending", "scheduled", "starting", "stopping", "deleting", "creating", "attaching", "detaching",
		"uploading", "mapping", "unmapping", "invited", "info", "updating", "waiting", "restoring", "verifying", "demoting",
		"copying", "finishing", "committed", "undoing"},
	"warn": {"disabled", "full", "maintenance", "warning", "exited", "degraded", "paused", "rolling-back", "partial", "overdue"},
	"bad":  {"failed", "missing", "lost", "error", "expired", "revoked", "refused", "damaged", "down"},
}

func tone(state string) string {
	for tone, states := range tones {
		if slices.Contains(states, state) {
			return tone
		}
	}
	return "idle"
}

// state shows a state as a sign, a word and a colour.
func state(value any) template.HTML {
	return badge(fmt.Sprint(value), tone(fmt.Sprint(value)))
}

func badge(word, tone string) template.HTML {
	return template.HTML(`<span class="state ` + tone + `">` + template.HTMLEscapeString(word) + `</span>`)
}

// span is a duration in its largest unit.
func span(d time.Duration) string {
	switch {
	case d < time.Minute:
		return "< 1 min"
	case d < time.Hour:
		return strconv.Itoa(int(d.Minutes())) + " min"
	case d < 48*time.Hour:
		return strconv.Itoa(int(d.Hours())) + " h"
	}
	return count(int(d.Hours()/24), "day")
}

// until rounds days, so that a new key of 90 days does not show 89.
func until(t time.Time) string {
	left := time.Until(t)
	if left > 48*time.Hour {
		left = left.Round(24 * time.Hour)
	}
	return span(left)
}

func ago(t time.Time) string {
	switch d := time.Since(t); {
	case t.IsZero():
		return "never"
	case d < time.Minute:
		return "just now"
	default:
		return span(d) + " ago"
	}
}

// clock shows a time in UTC, which the script replaces with the browser's local time.
func clock(t time.Time) template.HTML {
	t, layout := t.UTC(), "Jan 2, 15:04:05 MST"
	if t.Year() != time.Now().UTC().Year() {
		layout = "Jan 2, 2006, 15:04 MST"
	}
	return template.HTML(`<time datetime="` + t.Format(time.RFC3339) + `">` + t.Format(layout) + `</time>`)
}

func number(n int) string { return humanize.Comma(int64(n)) }

// count is a number with its noun: 1 instance, 10,000 instances.
func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return number(n) + " " + noun
}

// decimal writes at most three decimal places.
func decimal(f float64) string { return humanize.Commaf(math.Round(f*1000) / 1000) }

// mib writes an amount of MiB in the largest unit that fits.
func mib(n int64) string {
	amount, unit := float64(n), "MiB"
	for _, larger := range []string{"GiB", "TiB", "PiB"} {
		if amount >= 1024 {
			amount, unit = amount/1024, larger
		}
	}
	return decimal(math.Round(amount*10)/10) + " " + unit
}

// prose shows a message of the cluster as a sentence, with `commands` as code. It capitalizes
// nothing, because a message may start with a name.
func prose(message string) template.HTML {
	parts := strings.Split(template.HTMLEscapeString(message), "`")
	if len(parts)%2 == 0 {
		return template.HTML(strings.Join(parts, "`"))
	}
	for i := 1; i < len(parts); i += 2 {
		parts[i] = "<code>" + parts[i] + "</code>"
	}
	return template.HTML(strings.Join(parts, ""))
}
