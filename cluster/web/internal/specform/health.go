package specform

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/cmdline"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Values of the field health.
const (
	noCheck   = "none"
	byPort    = "port"
	byHTTP    = "http"
	byCommand = "command"
	byImage   = "image"
)

var healthFields = []string{
	"health", "health-port", "health-path", "health-command", "health-interval", "health-timeout", "health-retries", "health-start-period",
}

func kindOf(h *cluster.Health) string {
	switch {
	case h == nil:
		return noCheck
	case h.FromImage:
		return byImage
	case len(h.Command) > 0:
		return byCommand
	case h.Path != "":
		return byHTTP
	}
	return byPort
}

func showHealth(fields url.Values, h *cluster.Health) {
	fields.Set("health", kindOf(h))
	if h == nil {
		return
	}
	var words []string
	for _, word := range h.Command {
		words = append(words, terminal.Quote(word))
	}
	fields.Set("health-command", strings.Join(words, " "))
	fields.Set("health-port", numberText(h.Port))
	fields.Set("health-path", h.Path)
	fields.Set("health-retries", numberText(h.Retries))
	for name, d := range map[string]cluster.Duration{"health-interval": h.Interval, "health-timeout": h.Timeout, "health-start-period": h.StartPeriod} {
		if d != 0 {
			fields.Set(name, d.String())
		}
	}
}

// health ignores the fields that the chosen kind of check does not use.
func (r *reader) health(w *api.CreateWorkload) {
	if !slices.ContainsFunc(healthFields, r.edited) {
		return
	}
	var h cluster.Health
	if w.Health != nil {
		h = *w.Health
	}
	kind := kindOf(w.Health)
	read(r, "health", "health check", &kind, verbatim)
	port, path, headers, command := h.Port, h.Path, h.Headers, h.Command
	h.Port, h.Path, h.Headers, h.Command, h.FromImage = 0, "", nil, nil, kind == byImage
	switch kind {
	case noCheck:
		w.Health = nil
		return
	case byHTTP:
		h.Path, h.Headers = path, headers
		if read(r, "health-path", "path of the health check", &h.Path, verbatim); h.Path == "" {
			h.Path = "/"
		}
		fallthrough
	case byPort:
		h.Port = port
		read(r, "health-port", "port of the health check", &h.Port, parseNumber)
		r.require("health-port", "port of the health check")
	case byCommand:
		h.Command = command
		read(r, "health-command", "command of the health check", &h.Command, parseCommand)
		r.require("health-command", "command of the health check")
	case byImage:
	default:
		r.problems.Add("health check", "%.40q is not a kind of check; choose one from the list", kind)
		return
	}
	read(r, "health-interval", "interval", &h.Interval, parseDuration)
	read(r, "health-timeout", "timeout", &h.Timeout, parseDuration)
	read(r, "health-start-period", "start period", &h.StartPeriod, parseDuration)
	read(r, "health-retries", "retries", &h.Retries, parseNumber)
	w.Health = &h
}

// require refuses a field that was submitted empty.
func (r *reader) require(name, label string) {
	r.problems.AddIf(r.typed.Has(name) && strings.TrimSpace(r.typed.Get(name)) == "", label, "is missing; enter it, or choose another kind of check")
}

func parseDuration(text string) (d cluster.Duration, err error) {
	err = d.UnmarshalText([]byte(text))
	return d, err
}

func parseCommand(text string) ([]string, error) {
	words, err := cmdline.Split(text)
	if err != nil {
		return nil, errors.New("is too long, or has an unclosed quote or shell syntax, but no shell runs it; write sh -c '…' to use one")
	}
	return words, nil
}
